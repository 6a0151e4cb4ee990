/** A two-member replica set with adjustable replication lag, which delays the acknowledgement of majority writes. */
import mongoose from 'mongoose';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, LOOPBACK } from '../../scripts/local_servers/find_free_port.js';
import { findMongod } from '../../scripts/local_servers/mongo/find_mongod_binary.js';
import { runMongod, startMember, uriOf } from '../../scripts/local_servers/mongo/run_mongod.js';
import { terminateProcess, identifyProcess } from '../../scripts/local_servers/identify_and_signal_process.js';

interface Config {
  version: number;
  members: object[];
}

export class LaggingReplicaSet {
  private constructor(
    private readonly folder: string,
    private readonly pids: readonly number[],
    private readonly client: mongoose.mongo.MongoClient,
    private readonly ports: readonly [number, number],
  ) {}

  static async start(): Promise<LaggingReplicaSet> {
    const binary = await findMongod(() => undefined);
    const folder = mkdtempSync(join(tmpdir(), 'sidelane-late-'));
    const ports = [await freePort(), await freePort()] as const;
    const member = (index: 0 | 1) => ({
      binary,
      home: join(folder, `${index}`),
      port: ports[index],
      exitWithParent: true,
    });
    const pids = [await runMongod(member(0)), await startMember(member(1))];
    const client = await new mongoose.mongo.MongoClient(uriOf(ports[0])).connect();
    const set = new LaggingReplicaSet(folder, pids, client, ports);
    await set.setLag(0);
    return set;
  }

  get uri(): string {
    return uriOf(this.ports[0]);
  }

  /** Sets the replication lag and waits until it takes effect. `seconds` must be 0, or at least 2. */
  async setLag(seconds: number): Promise<void> {
    const admin = this.client.db('admin');
    const { config } = (await admin.command({ replSetGetConfig: 1 })) as unknown as { config: Config };
    const secondary = { _id: 1, host: `${LOOPBACK}:${this.ports[1]}`, priority: 0, hidden: true };
    const members = [config.members[0]!, { ...secondary, secondaryDelaySecs: seconds }];
    await admin.command({ replSetReconfig: { ...config, version: config.version + 1, members } });
    const isLagging = async (): Promise<boolean> => {
      const startedAt = performance.now();
      await admin.collection('lag').insertOne({}, { writeConcern: { w: 'majority' } });
      return performance.now() - startedAt > 1_000;
    };
    // Wait until the new lag applies. The secondary gets the new configuration only with its next heartbeat.
    while ((await isLagging()) !== seconds > 0);
  }

  async stop(): Promise<void> {
    await this.client.close();
    for (const pid of this.pids) await terminateProcess(identifyProcess(pid), 'SIGKILL');
    rmSync(this.folder, { recursive: true, force: true });
  }
}
