/**
 * One mongod or mongos process on loopback. To test another MongoDB version, put its `bin` folder first on the PATH.
 */
import mongoose from 'mongoose';
import { existsSync, mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { freePort, LOOPBACK } from '../../../scripts/local_servers/find_free_port.js';
import { findMongod } from '../../../scripts/local_servers/mongo/find_mongod_binary.js';
import {
  terminateProcess,
  freeze,
  identifyProcess,
  signal,
} from '../../../scripts/local_servers/identify_and_signal_process.js';
import { launch } from '../../../scripts/local_servers/launch_process.js';
import type { ProcessRecord } from '../../../scripts/local_servers/servers.types.js';
import { Link } from './replica_member_proxy.js';

type Document = mongoose.mongo.Document;
type Program = 'mongod' | 'mongos';

const START_TIMEOUT_MS = 90_000;
const CLIENT_OPTIONS = { directConnection: true, serverSelectionTimeoutMS: 3_000 };
const running = new Set<Server>();
process.on('exit', () => running.forEach((server) => server.destroy()));

export const parameters = (values: Record<string, number | boolean>): string[] =>
  Object.entries(values).flatMap(([name, value]) => ['--setParameter', `${name}=${value}`]);

export class Server {
  /** False while the process is stopped or frozen. */
  up = false;
  /** Holds the data and `server.log`. */
  readonly folder = mkdtempSync(join(tmpdir(), 'sidelane-cluster-'));
  private process: ProcessRecord | undefined;
  private client: mongoose.mongo.MongoClient | undefined;

  private constructor(
    private readonly program: Program,
    private readonly args: readonly string[],
    private readonly port: number,
    private readonly proxy: Link | undefined,
  ) {}

  static async open(program: Program, args: readonly string[], delay_ms?: number): Promise<Server> {
    const port = await freePort();
    const link = delay_ms === undefined ? undefined : new Link(await freePort(), port, delay_ms);
    const server = new Server(program, args, port, link);
    running.add(server);
    try {
      await link?.listen();
      await server.start();
      return server;
    } catch (error) {
      await server.close();
      throw error;
    }
  }

  /** The address that clients and other members use. */
  get host(): string {
    return `${LOOPBACK}:${this.proxy?.port ?? this.port}`;
  }

  get link(): Link {
    if (!this.proxy) throw new Error('this server has no link: start its replica set with delay_ms');
    return this.proxy;
  }

  async command(command: Document, db = 'admin'): Promise<Document> {
    if (!this.up) throw new Error(`${this.program} at ${this.host} is stopped or frozen`);
    this.client ??= new mongoose.mongo.MongoClient(`mongodb://${LOOPBACK}:${this.port}`, CLIENT_OPTIONS);
    return this.client.db(db).command(command);
  }

  failPoint(name: string, mode: string | Document, data: Document = {}): Promise<Document> {
    return this.command({ configureFailPoint: name, mode, data });
  }

  /** Starts the process with its existing data. If its proxy is dropping traffic, the proxy starts forwarding again. */
  async start(): Promise<void> {
    if (this.proxy) this.proxy.cut = false;
    const { pid } = await launch({
      command: await binaryOf(this.program),
      args: [...this.args, ...this.commonArgs()],
      logFile: join(this.folder, 'server.log'),
      ready: /"Waiting for connections"/,
      deadlineMs: START_TIMEOUT_MS,
      exitWithParent: true,
    });
    this.process = identifyProcess(pid);
    this.up = true;
  }

  /** Graceful shutdown: a primary steps down first. */
  stop(): Promise<void> {
    return this.end('SIGTERM');
  }

  kill(): Promise<void> {
    return this.end('SIGKILL');
  }

  freeze(): void {
    this.up = false;
    freeze(this.process!);
  }

  thaw(): void {
    this.up = signal(this.process!, 'SIGCONT');
  }

  async close(): Promise<void> {
    await this.kill();
    await this.proxy?.close();
    this.destroy();
  }

  /** Kills the process and deletes its data. Synchronous, so that an exit handler can call it. */
  destroy(): void {
    if (this.process) signal(this.process, 'SIGKILL');
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 10 });
    running.delete(this);
  }

  private async end(name: NodeJS.Signals): Promise<void> {
    const { client } = this;
    this.up = false;
    this.client = undefined;
    if (this.process) await terminateProcess(this.process, name);
    // Not awaited: the driver tries to end its sessions on the dead server until server selection times out.
    void client?.close().catch(() => undefined);
  }

  private commonArgs(): string[] {
    const network = ['--bind_ip', LOOPBACK, '--port', String(this.port), '--nounixsocket', '--quiet'];
    const both = [...network, ...parameters({ enableTestCommands: 1, diagnosticDataCollectionEnabled: false })];
    if (this.program === 'mongos') return both;
    const storage = ['--dbpath', this.folder, '--wiredTigerCacheSizeGB', '0.25', '--oplogSize', '200'];
    return [...both, ...storage, ...parameters({ shutdownTimeoutMillisForSignaledShutdown: 1_000 })];
  }
}

async function binaryOf(program: Program): Promise<string> {
  const mongod = await findMongod(() => undefined);
  if (program === 'mongod') return mongod;
  const mongos = join(dirname(realpathSync(mongod)), 'mongos');
  if (existsSync(mongos)) return mongos;
  throw new Error(`${mongos} does not exist: put a MongoDB build that includes mongos on the PATH`);
}
