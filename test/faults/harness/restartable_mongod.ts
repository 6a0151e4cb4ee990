/**
 * A dedicated MongoDB server that a scenario can kill and restart on the same data. The server exits with the process
 * that started it.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../../scripts/local_servers/find_free_port.js';
import { findMongod } from '../../../scripts/local_servers/mongo/find_mongod_binary.js';
import { runMongod, uriOf } from '../../../scripts/local_servers/mongo/run_mongod.js';
import { terminateProcess, identifyProcess } from '../../../scripts/local_servers/identify_and_signal_process.js';
import type { ProcessRecord } from '../../../scripts/local_servers/servers.types.js';

export class RestartableMongod {
  private server: ProcessRecord | undefined;

  private constructor(
    private readonly binary: string,
    private readonly home: string,
    readonly port: number,
  ) {}

  static async open(): Promise<RestartableMongod> {
    const home = mkdtempSync(join(tmpdir(), 'sidelane-mongod-'));
    const database = new RestartableMongod(await findMongod(console.log), home, await freePort());
    await database.start();
    return database;
  }

  get uri(): string {
    return uriOf(this.port);
  }

  /** Kills the server without a clean shutdown. */
  async kill(): Promise<void> {
    if (this.server) await terminateProcess(this.server, 'SIGKILL');
    this.server = undefined;
  }

  /** Resolves when the server accepts commands. */
  async start(): Promise<void> {
    const { binary, home, port } = this;
    this.server = identifyProcess(await runMongod({ binary, home, port, exitWithParent: true }));
  }

  async close(): Promise<void> {
    await this.kill();
    rmSync(this.home, { recursive: true, force: true });
  }
}
