/**
 * A fault-injecting TCP proxy for any protocol. Network modes:
 * - `pass`: forwards everything
 * - `delay`: forwards everything late, in order
 * - `hole`: keeps connections open, but drops all data
 * - `reset`: resets open and new connections
 *
 * The proxy can also drop a single reply: the server handles the request, and the client's connection is reset.
 */
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs } from './event_log.js';

export type Network = 'pass' | 'delay' | 'hole' | 'reset';

/**
 * Selects a reply to drop. The function receives a request, and returns a string that occurs only in the reply to that
 * request. It returns undefined to let the reply through.
 */
export type ReplyMatcher = (sent: Buffer) => string | undefined;

/** The string that identifies the reply to drop on one connection. */
interface ReplyToDrop {
  text?: string | undefined;
}

type ChunkAction = 'forward' | 'drop';

export class TcpProxy {
  private readonly server = net.createServer((client) => this.handleConnection(client));
  private readonly sockets = new Set<net.Socket>();
  private network: Network = 'pass';
  private matcher: ReplyMatcher | undefined;
  /** The latency that the proxy adds while its network mode is `'delay'`, in ms. */
  delayMs = 0;
  /** For each dropped reply, the string that the `ReplyMatcher` returned. Oldest first. */
  readonly lost: string[] = [];

  private constructor(
    private readonly target: number,
    private readonly onData: (chunk: Buffer) => void,
  ) {}

  /** Starts a proxy to the port `target`. `onData` gets each chunk that is forwarded from a client to the server. */
  static async open(target: number, onData: (chunk: Buffer) => void = () => undefined): Promise<TcpProxy> {
    const proxy = new TcpProxy(target, onData);
    await new Promise<void>((resolve) => proxy.server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get port(): number {
    return (this.server.address() as net.AddressInfo).port;
  }

  become(network: Network): void {
    const before = this.network;
    this.network = network;
    // In `'hole'` mode the proxy drops data, so each TCP stream has a gap. Reset the connections when that mode ends.
    if (network === 'reset' || (before === 'hole' && network !== 'hole')) this.resetConnections();
  }

  /**
   * Drops the next matching reply and resets its connection. The reply is identified by content rather than position,
   * because the server may respond to an older request first.
   */
  loseReply(matcher: ReplyMatcher): void {
    this.matcher = matcher;
  }

  async close(): Promise<void> {
    this.resetConnections();
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }

  private resetConnections(): void {
    for (const socket of this.sockets) socket.resetAndDestroy();
  }

  private handleConnection(client: net.Socket): void {
    client.on('error', () => undefined);
    if (this.network === 'reset') return void client.resetAndDestroy();
    const server = net.connect(this.target, '127.0.0.1');
    const replyToDrop: ReplyToDrop = {};
    for (const [socket, other] of [
      [client, server],
      [server, client],
    ] as const) {
      this.sockets.add(socket);
      socket.setNoDelay(true);
      socket.on('error', () => undefined);
      socket.on('close', () => {
        this.sockets.delete(socket);
        other.destroy();
      });
      if (socket === client) this.forward(client, server, (chunk) => this.inspectRequest(chunk, replyToDrop));
      else this.forward(server, client, (chunk) => this.inspectReply(chunk, replyToDrop, client));
    }
  }

  private inspectRequest(chunk: Buffer, replyToDrop: ReplyToDrop): ChunkAction {
    this.onData(chunk);
    if (replyToDrop.text === undefined && this.matcher) {
      replyToDrop.text = this.matcher(chunk);
      if (replyToDrop.text !== undefined) this.matcher = undefined;
    }
    return 'forward';
  }

  private inspectReply(chunk: Buffer, { text }: ReplyToDrop, client: net.Socket): ChunkAction {
    if (text === undefined || !chunk.includes(text)) return 'forward';
    this.lost.push(text);
    client.resetAndDestroy();
    return 'drop';
  }

  /** Forwards data from one socket to the other. `inspect` is called for each chunk and decides whether to drop it. */
  private forward(from: net.Socket, to: net.Socket, inspect: (chunk: Buffer) => ChunkAction): void {
    let queue = Promise.resolve(); // keeps the chunks in order when the delay changes
    const write = async (chunk: Buffer, due: number): Promise<void> => {
      const wait = due - monotonicMs();
      if (wait > 0) await sleep(wait);
      if (this.network === 'hole' || to.destroyed) return;
      if (inspect(chunk) === 'forward') to.write(chunk);
    };
    from.on('data', (chunk: Buffer) => {
      if (this.network === 'hole') return;
      const due = monotonicMs() + (this.network === 'delay' ? this.delayMs : 0);
      queue = queue.then(() => write(chunk, due));
    });
  }
}
