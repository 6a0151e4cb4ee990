/**
 * Private Redis servers that a test can freeze or kill. They listen on loopback, persist nothing, and exit with the
 * test process.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Server, type Socket } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, LOOPBACK } from '../../scripts/local_servers/find_free_port.js';
import { terminateProcess, identifyProcess } from '../../scripts/local_servers/identify_and_signal_process.js';
import { launch } from '../../scripts/local_servers/launch_process.js';

export class TestRedis {
  private pid: number | undefined;
  private readonly folder = mkdtempSync(join(tmpdir(), 'sidelane-redis-'));

  private constructor(
    readonly port: number,
    private readonly args: readonly string[],
  ) {}

  static async start(...args: string[]): Promise<TestRedis> {
    const server = new TestRedis(await freePort(), args);
    await server.start();
    return server;
  }

  /** Returns a server that is not started yet, so its port refuses connections. */
  static async createStopped(): Promise<TestRedis> {
    return new TestRedis(await freePort(), []);
  }

  get url(): string {
    return `redis://${LOOPBACK}:${this.port}`;
  }

  async start(): Promise<void> {
    const locationArgs = ['--port', String(this.port), '--bind', LOOPBACK, '--dir', this.folder];
    const { pid } = await launch({
      command: 'redis-server',
      args: [...locationArgs, '--save', '', '--appendonly', 'no', '--maxmemory-policy', 'noeviction', ...this.args],
      logFile: join(this.folder, 'redis.log'),
      ready: /Ready to accept connections/,
      deadlineMs: 15_000,
      exitWithParent: true,
    });
    this.pid = pid;
  }

  /** Suspends the server until `resume()`. Its connections stay open but get no responses. */
  freeze(): void {
    process.kill(this.pid!, 'SIGSTOP');
  }

  resume(): void {
    process.kill(this.pid!, 'SIGCONT');
  }

  async stop(): Promise<void> {
    if (this.pid !== undefined) await terminateProcess(identifyProcess(this.pid), 'SIGKILL');
    this.pid = undefined;
  }

  async dispose(): Promise<void> {
    await this.stop();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** A TCP server that accepts connections and never responds. */
export class BlackHole {
  private readonly sockets = new Set<Socket>();

  private constructor(private readonly server: Server) {
    server.on('connection', (socket) => {
      this.sockets.add(socket);
      socket.on('error', () => undefined);
      socket.on('close', () => this.sockets.delete(socket));
      socket.resume();
    });
  }

  static async open(): Promise<BlackHole> {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, LOOPBACK, resolve));
    return new BlackHole(server);
  }

  get url(): string {
    return `redis://${LOOPBACK}:${(this.server.address() as AddressInfo).port}`;
  }

  get connections(): number {
    return this.sockets.size;
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.server.close(resolve));
  }
}
