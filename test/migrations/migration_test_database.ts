import { afterEach, beforeEach } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { runCli } from '../../src/cli/run_cli.js';
import { JOBS_DEFAULTS } from '../../src/index.js';
import { ensurePartitionCount, ensureIndexes } from '../../src/jobs/store/database_setup.store.js';
import { openHostCollections } from '../../src/jobs/store/collections.js';
import { openMigrationDatabase } from '../../src/migrations/data_format_version.store.js';
import type { MigrationCatalog, MigrationDatabase } from '../../src/migrations/migration.types.js';
import { Migrator, type MigrateOptions } from '../../src/migrations/migrator.js';
import { readCollections, restoreDump } from '../compat/support/read_and_restore_dumps.js';
import { TestDatabase } from '../support/test_pod.js';

/** Gives each test of a file an empty database. */
export function useDatabase() {
  let database: TestDatabase;
  let connection: Connection;
  beforeEach(async () => {
    database = new TestDatabase();
    connection = await mongoose.createConnection(database.uri, { dbName: database.name }).asPromise();
  });
  afterEach(async () => {
    await connection.close();
    await database.drop();
  });
  const collection = (name: string) => connection.db!.collection<mongoose.mongo.Document & { _id?: string }>(name);
  const open = () => openMigrationDatabase(connection, JOBS_DEFAULTS);
  return {
    collection,
    open,
    boot: (...args: Parameters<TestDatabase['pod']>) => database.pod(...args),
    restore: (format: number, prefix?: string) => restoreDump(connection.db!, format, prefix),
    snapshot: () => readCollections(connection.db!),
    storedFormat: async () => (await collection('job_meta').findOne())?.['format'],
    addPod: (fields: object) =>
      collection('job_workers').insertOne({ pod_id: 'old:1', heartbeat_at: new Date(), targets: [], ...fields }),
    async migrate({
      catalog,
      through,
      ...options
    }: Partial<MigrateOptions> & { catalog?: MigrationCatalog; through?: MigrationDatabase } = {}) {
      const collections = await openHostCollections(connection, JOBS_DEFAULTS);
      const prepare = () => ensureIndexes(collections).then(() => ensurePartitionCount(collections, 4));
      await new Migrator(through ?? (await open()), catalog).migrate({
        manual: false,
        worker_ttl_ms: 30_000,
        max_wait_ms: 0,
        prepare,
        ...options,
      });
    },
    async cli(line: string) {
      let output = '';
      const say = (text: string) => void (output += text);
      const code = await runCli([...line.split(' '), '--db', database.name], {
        env: { MONGO_URI: database.uri },
        print: say,
        printError: say,
      });
      return { code, output };
    },
  };
}
