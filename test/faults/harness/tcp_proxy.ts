/**
 * A proxy in front of a server whose protocol does not matter. Its networks:
 * - `pass`
 * - `delay`: everything arrives later, in order
 * - `hole`: connections stay open, but nothing that was sent ever arrives
 * - `reset`: nobody is there, and open connections are cut off
 *
 * In each of them one reply can be lost: the request is carried out, and the client is cut off without an answer.
 */
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { machineMs } from './ledger.js';

export type Network = 'pass' | 'delay' | 'hole' | 'reset';

/** Gets what a client sent. To lose the reply to it, returns a text that only this reply holds. */
export type ReplyTrap = (sent: Buffer) => string | undefined;

/** The text of the reply that a connection is going to lose. */
interface Doom {
  text?: string | undefined;
}

type Passing = 'passes' | 'swallowed';

export class TcpProxy {
  private readonly server = net.createServer((client) => this.join(client));
  private readonly sockets = new Set<net.Socket>();
  private network: Network = 'pass';
  private trap: ReplyTrap | undefined;
  /** How much later data arrives with `delay`, in ms. */
  delayMs = 0;
  /** The texts of the replies that were lost, oldest first. */
  readonly lost: string[] = [];

  private constructor(
    private readonly target: number,
    private readonly onData: (chunk: Buffer) => void,
  ) {}

  /** `onData` sees what clients sent, as far as it is passed on. */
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
    // A hole leaves a gap in the middle of a stream: nobody could go on reading it.
    if (network === 'reset' || (before === 'hole' && network !== 'hole')) this.cut();
  }

  /**
   * Loses the next reply that the trap asks for: swallows it and resets the connection. The reply is known by its text,
   * not by its turn, because the server may answer an older request first.
   */
  loseReply(trap: ReplyTrap): void {
    this.trap = trap;
  }

  async close(): Promise<void> {
    this.cut();
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }

  private cut(): void {
    for (const socket of this.sockets) socket.resetAndDestroy();
  }

  private join(client: net.Socket): void {
    client.on('error', () => undefined);
    if (this.network === 'reset') return void client.resetAndDestroy();
    const server = net.connect(this.target, '127.0.0.1');
    const doom: Doom = {};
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
      if (socket === client) this.carry(client, server, (chunk) => this.asks(chunk, doom));
      else this.carry(server, client, (chunk) => this.loses(chunk, doom, client));
    }
  }

  private asks(chunk: Buffer, doom: Doom): Passing {
    this.onData(chunk);
    if (doom.text === undefined && this.trap) {
      doom.text = this.trap(chunk);
      if (doom.text !== undefined) this.trap = undefined;
    }
    return 'passes';
  }

  private loses(chunk: Buffer, { text }: Doom, client: net.Socket): Passing {
    if (text === undefined || !chunk.includes(text)) return 'passes';
    this.lost.push(text);
    client.resetAndDestroy();
    return 'swallowed';
  }

  /** `look` sees each chunk before it is passed on, and may swallow it. */
  private carry(from: net.Socket, to: net.Socket, look: (chunk: Buffer) => Passing): void {
    let line = Promise.resolve(); // data that was not delayed must not overtake data that was
    const write = async (chunk: Buffer, due: number): Promise<void> => {
      const wait = due - machineMs();
      if (wait > 0) await sleep(wait);
      if (this.network === 'hole' || to.destroyed) return;
      if (look(chunk) === 'passes') to.write(chunk);
    };
    from.on('data', (chunk: Buffer) => {
      if (this.network === 'hole') return;
      const due = machineMs() + (this.network === 'delay' ? this.delayMs : 0);
      line = line.then(() => write(chunk, due));
    });
  }
}
