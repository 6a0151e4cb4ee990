/**
 * A TCP proxy that simulates network faults. Its modes are `pass` (forwards traffic), `refuse` (closes every
 * connection) and `hole` (accepts connections but never responds).
 */
import net from 'node:net';

export type ProxyMode = 'pass' | 'refuse' | 'hole';

export class TcpProxy {
  private readonly server = net.createServer((client) => this.accept(client));
  private readonly sockets = new Set<net.Socket>();
  private mode: ProxyMode = 'pass';
  private trigger: { bytes: Buffer; then: ProxyMode; onTriggered: () => void } | undefined;
  /** Replace this function to modify the server's responses. */
  transformResponse = (chunk: Buffer): Buffer => chunk;
  /** Number of connections accepted so far. */
  connectionCount = 0;

  private constructor(private readonly target?: number) {}

  /** Starts a proxy to the local port `target`. Without a target, the proxy never responds. */
  static async open(target?: number, mode: ProxyMode = target === undefined ? 'hole' : 'pass'): Promise<TcpProxy> {
    const proxy = new TcpProxy(target);
    proxy.mode = mode;
    await new Promise<void>((resolve) => proxy.server.listen(0, '127.0.0.1', resolve));
    return proxy;
  }

  get port(): number {
    return (this.server.address() as net.AddressInfo).port;
  }

  /** Changes the mode, also for open connections: `refuse` closes them, and `hole` discards their traffic. */
  setMode(mode: ProxyMode): void {
    this.mode = mode;
    if (mode === 'refuse') for (const socket of this.sockets) socket.destroy();
  }

  /**
   * Changes the mode as soon as a client sends the given bytes. Those bytes do not reach the server. The returned
   * promise resolves when the mode has changed.
   */
  setModeOnBytes(bytes: string, mode: ProxyMode): Promise<void> {
    return new Promise((onTriggered) => (this.trigger = { bytes: Buffer.from(bytes), then: mode, onTriggered }));
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise<void>((resolve) => this.server.close(() => resolve()));
  }

  private accept(client: net.Socket): void {
    this.connectionCount++;
    this.track(client);
    if (this.mode === 'refuse') return void client.destroy();
    if (this.target === undefined) return void client.resume();
    const server = net.connect(this.target, '127.0.0.1');
    this.track(server);
    client.on('close', () => server.destroy());
    server.on('close', () => client.destroy());
    client.on('data', (chunk) => {
      if (this.trigger && chunk.includes(this.trigger.bytes)) {
        const { then, onTriggered } = this.trigger;
        this.trigger = undefined;
        this.setMode(then);
        onTriggered();
      }
      if (this.mode === 'pass') server.write(chunk);
    });
    server.on('data', (chunk) => void (this.mode === 'pass' && client.write(this.transformResponse(chunk))));
  }

  private track(socket: net.Socket): void {
    this.sockets.add(socket);
    socket.on('error', () => undefined);
    socket.on('close', () => this.sockets.delete(socket));
  }
}
