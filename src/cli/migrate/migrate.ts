/** `npx sidelane migrate`: runs every pending migration step, including the steps that pods do not run at boot. */
import type { Connection } from 'mongoose';
import { SidelaneError } from '../../common/errors.js';
import { assertNoCollectionConflicts } from '../../common/mongo/collection_name_conflicts.store.js';
import { JOBS_DEFAULTS } from '../../jobs/jobs.options.js';
import { ensureIndexes, refuseStandalone } from '../../jobs/store/database_setup.store.js';
import { openHostCollections, ownCollections } from '../../jobs/store/collections.js';
import { DATA_FORMAT } from '../../jobs/store/jobs.schema.js';
import { openMigrationDatabase, readMeta } from '../../migrations/data_format_version.store.js';
import { Migrator } from '../../migrations/migrator.js';

export interface MigrationResult {
  readonly database: string;
  readonly dry_run: boolean;
  readonly from_format: number;
  readonly to_format: number;
  /**
   * The migration steps that were pending. Each `count` is the number of documents or indexes that the step affects, up
   * to `MAX_COUNT`.
   */
  readonly steps: readonly { readonly id: string; readonly description: string; readonly count: number }[];
}

/**
 * The timeout is long because dropping an index waits for open transactions, and a migration step may scan a large
 * collection.
 */
const COMMAND_TIMEOUT_MS = 10 * 60_000;

export async function migrate(connection: Connection, prefix: string, dry_run: boolean): Promise<MigrationResult> {
  const config = { command_timeout_ms: COMMAND_TIMEOUT_MS, collection_prefix: prefix };
  const collections = await openHostCollections(connection, config);
  await refuseStandalone(collections);
  const database = await openMigrationDatabase(connection, config);
  const migrator = new Migrator(database);
  await migrator.refuseNewerFormat();
  if (!(await readMeta(database))) {
    throw new SidelaneError(
      'no_engine',
      `Sidelane has never run in the database ${connection.name}. Name the database with --db, and the collection_prefix with --prefix.`,
    );
  }
  await assertNoCollectionConflicts(connection, ownCollections(collections));
  const { format, pending } = await migrator.status();
  const steps = await Promise.all(
    pending.map(async ({ id, description, count }) => ({ id, description, count: await count(database) })),
  );
  if (!dry_run) {
    await migrator.migrate({
      manual: true,
      worker_ttl_ms: JOBS_DEFAULTS.lease.worker_ttl_ms,
      max_wait_ms: 0,
      prepare: () => ensureIndexes(collections),
    });
  }
  return { database: connection.name, dry_run, from_format: format, to_format: DATA_FORMAT, steps };
}
