/**
 * A fault-injecting proxy between one pod and MongoDB. It can drop the reply to a command that the server has applied,
 * and reset the connection. It can also shift the database clock by rewriting the time in replies.
 *
 * Network modes:
 * - `pass`: forwards everything
 * - `refuse`: resets open connections and refuses new ones
 * - `stall`: buffers all messages and delivers them when the mode ends
 * - `hole`: drops all messages, and resets the connections when the mode ends
 */
import { BSON } from 'bson';
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';

export type MongoNetwork = 'pass' | 'refuse' | 'stall' | 'hole';

export interface Command {
  readonly name: string;
  /** Empty for commands without a collection. */
  readonly collection: string;
  /** Whether the raw message contains this string anywhere, for example in a field name. */
  contains(text: string): boolean;
}

export interface CommandMatcher {
  readonly name: string;
  matches(command: Command): boolean;
}

const HEADER = 16;
const OP_MSG = 2013;
/** The BSON field in a reply from which the engine reads the database time. */
const LOCAL_TIME = Buffer.from('\tlocalTime\0');

export class MongoProxy {
  private readonly server = net.createServer((client) => this.handleConnection(client));
  private readonly pairs = new Set<ConnectionPair>();
  private readonly matchers: { matcher: CommandMatcher; left: number }[] = [];
  private network: MongoNetwork = 'pass';
  private gate: Promise<void> = Promise.resolve();
  private openGate = (): void => undefined;
  /** Called for every message. Returns how long to delay it, in ms. */
  delayMs: () => number = () => 0;
  /** The offset that is added to the database time in replies, in ms. */
  clockMs = 0;
  /** One entry per dropped reply: the name of the `CommandMatcher` that matched the command. */
  readonly lost: string[] = [];

  private constructor(private readonly target: number) {}

  static async open(target: number): Promise<MongoProxy> {
    const proxy = new MongoProxy(target);
    await new Promise<void>((resolve) => proxy.server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get uri(): string {
    return `mongodb://127.0.0.1:${(this.server.address() as net.AddressInfo).port}/?directConnection=true`;
  }

  become(network: MongoNetwork): void {
    const before = this.network;
    this.network = network;
    if (network === 'stall') this.gate = new Promise((resolve) => (this.openGate = resolve));
    else this.openGate();
    if (network === 'refuse' || (before === 'hole' && network !== 'hole')) this.reset();
  }

  /** Resets every open connection. */
  reset(): void {
    for (const pair of this.pairs) pair.end();
  }

  /** Drops the replies to the next `times` matching commands. */
  loseReplies(matcher: CommandMatcher, times = 1): void {
    this.matchers.push({ matcher, left: times });
  }

  /** Cancels all `loseReplies` calls that are still waiting for a matching command. */
  clearMatchers(): void {
    this.matchers.splice(0);
  }

  async close(): Promise<void> {
    this.openGate();
    this.reset();
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }

  private handleConnection(client: net.Socket): void {
    if (this.network === 'refuse') {
      client.on('error', () => undefined);
      return void client.destroy();
    }
    const pair = new ConnectionPair(client, net.connect(this.target, '127.0.0.1'), {
      waitToForward: () => this.waitToForward(),
      matchCommand: (message) => this.matchCommand(message),
      lost: (name) => void this.lost.push(name),
      onReply: (message) => shiftClock(message, this.clockMs),
      closed: () => void this.pairs.delete(pair),
    });
    this.pairs.add(pair);
  }

  /** Waits until a message may be forwarded. Resolves with false if the message must be dropped. */
  private async waitToForward(): Promise<boolean> {
    if (this.isBlackHole()) return false;
    const ms = this.delayMs();
    if (ms > 0) await sleep(ms);
    await this.gate;
    return !this.isBlackHole();
  }

  private isBlackHole(): boolean {
    return this.network === 'hole';
  }

  private matchCommand(message: Buffer): string | undefined {
    if (this.matchers.length === 0) return undefined;
    const command = parseCommand(message);
    const found = command && this.matchers.find(({ matcher, left }) => left > 0 && matcher.matches(command));
    if (!found) return undefined;
    found.left--;
    return found.matcher.name;
  }
}

interface ConnectionHooks {
  waitToForward(): Promise<boolean>;
  matchCommand(message: Buffer): string | undefined;
  lost(matcher: string): void;
  /** Called before a reply is forwarded to the pod. May modify the buffer. */
  onReply(message: Buffer): void;
  closed(): void;
}

/** A connection from the pod, paired with the proxy's connection to the database. */
class ConnectionPair {
  private readonly repliesToDrop = new Map<number, string>();

  constructor(
    private readonly client: net.Socket,
    private readonly server: net.Socket,
    private readonly hooks: ConnectionHooks,
  ) {
    for (const socket of [client, server]) {
      socket.setNoDelay(true);
      socket.on('error', () => undefined);
      socket.on('close', () => this.end());
    }
    this.forward(client, server, (message) => {
      const matcher = hooks.matchCommand(message);
      if (matcher !== undefined) this.repliesToDrop.set(message.readInt32LE(4), matcher);
      return true;
    });
    this.forward(server, client, (message) => {
      const matcher = this.repliesToDrop.get(message.readInt32LE(8));
      hooks.onReply(message);
      if (matcher === undefined) return true;
      hooks.lost(matcher);
      this.end();
      return false;
    });
  }

  end(): void {
    this.client.resetAndDestroy();
    this.server.destroy();
    this.hooks.closed();
  }

  private forward(from: net.Socket, to: net.Socket, shouldForward: (message: Buffer) => boolean): void {
    let rest: Buffer = Buffer.alloc(0);
    let queue = Promise.resolve();
    const send = async (message: Buffer): Promise<void> => {
      if (!(await this.hooks.waitToForward())) return;
      if (!to.destroyed) to.write(message);
    };
    from.on('data', (chunk: Buffer) => {
      rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      for (let size = sizeOf(rest); size !== undefined; size = sizeOf(rest)) {
        const message = rest.subarray(0, size);
        rest = rest.subarray(size);
        if (shouldForward(message)) queue = queue.then(() => send(message));
      }
    });
  }
}

function shiftClock(message: Buffer, ms: number): void {
  const at = ms === 0 ? -1 : message.indexOf(LOCAL_TIME);
  if (at < 0) return;
  const value = at + LOCAL_TIME.length;
  message.writeBigInt64LE(message.readBigInt64LE(value) + BigInt(ms), value);
}

function sizeOf(buffer: Buffer): number | undefined {
  if (buffer.length < HEADER) return undefined;
  const size = buffer.readInt32LE(0);
  return buffer.length >= size ? size : undefined;
}

/** Parses the command in a request. Returns undefined if the message is not an OP_MSG. */
export function parseCommand(message: Buffer): Command | undefined {
  if (message.readInt32LE(12) !== OP_MSG) return undefined;
  for (let at = HEADER + 4; at < message.length;) {
    const kind = message[at++];
    const size = message.readInt32LE(at);
    if (kind === 0) {
      const [first] = Object.entries(BSON.deserialize(message.subarray(at, at + size)));
      const [name, value] = first as [string, unknown];
      const collection = typeof value === 'string' ? value : '';
      return { name, collection, contains: (text) => message.includes(text) };
    }
    at += size;
  }
  return undefined;
}
