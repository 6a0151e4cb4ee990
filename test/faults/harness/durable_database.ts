/**
 * A MongoDB server that a scenario has for itself. It can be killed as by a power cut and started again on the same data.
 * Ends with the process that opened it.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../../scripts/services/loopback.port.js';
import { findMongod } from '../../../scripts/services/mongo/mongod.binary.js';
import { runMongod, uriOf } from '../../../scripts/services/mongo/mongod.server.js';
import { end, recordOf } from '../../../scripts/services/process.birth.js';
import type { ProcessRecord } from '../../../scripts/services/services.types.js';

export class DurableDatabase {
  private server: ProcessRecord | undefined;

  private constructor(
    private readonly binary: string,
    private readonly home: string,
    readonly port: number,
  ) {}

  static async open(): Promise<DurableDatabase> {
    const home = mkdtempSync(join(tmpdir(), 'sidelane-mongod-'));
    const database = new DurableDatabase(await findMongod(console.log), home, await freePort());
    await database.start();
    return database;
  }

  get uri(): string {
    return uriOf(this.port);
  }

  /** At once, with nothing closed. */
  async kill(): Promise<void> {
    if (this.server) await end(this.server, 'SIGKILL');
    this.server = undefined;
  }

  /** Resolves when it takes commands. */
  async start(): Promise<void> {
    const { binary, home, port } = this;
    this.server = recordOf(await runMongod({ binary, home, port, leashed: true }));
  }

  async close(): Promise<void> {
    await this.kill();
    rmSync(this.home, { recursive: true, force: true });
  }
}
