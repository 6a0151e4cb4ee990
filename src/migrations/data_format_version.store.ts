/** Reads and writes the data format version of the database, and reads the version that each pod uses. */
import type { Connection } from 'mongoose';
import { engineDatabase } from '../common/mongo/engine_database.js';
import { readIndexes } from '../common/mongo/indexes.js';
import type { JobsConfig } from '../jobs/jobs.options.js';
import { openHostCollections } from '../jobs/store/collections.js';
import type { MetaDoc } from '../jobs/store/jobs.schema.js';
import type { MigrationDatabase } from './migration.types.js';

export interface PodFormat {
  readonly pod_id: string;
  readonly format: number;
  readonly heartbeat_at: Date;
}

export async function openMigrationDatabase(
  connection: Connection,
  config: Pick<JobsConfig, 'command_timeout_ms' | 'collection_prefix'>,
): Promise<MigrationDatabase> {
  const database = await engineDatabase(connection, config.command_timeout_ms, config.collection_prefix);
  return { ...(await openHostCollections(connection, config)), schedules: database.collection('schedules') };
}

export function readMeta({ meta }: MigrationDatabase): Promise<MetaDoc | null> {
  return meta.findOne({ _id: 'engine' });
}

export async function hasJobsCollection({ jobs }: MigrationDatabase): Promise<boolean> {
  return (await readIndexes(jobs)).length > 0;
}

/**
 * Stores the data format and the ids of completed migration steps. The update never lowers the format or removes an id,
 * so a repeated or delayed write cannot undo a newer pod's progress.
 */
export async function recordProgress(
  { meta }: MigrationDatabase,
  format: number,
  steps: readonly string[] = [],
): Promise<void> {
  await meta.updateOne({ _id: 'engine' }, { $max: { format }, $addToSet: { migrations: { $each: [...steps] } } });
}

/**
 * Returns the data format of each pod whose last heartbeat is newer than `since`. Pods that use format 1 or 2 do not
 * store a format number, but only the pods that use format 2 store `long_targets`.
 */
export async function readPodFormats({ workers }: MigrationDatabase, since: Date): Promise<PodFormat[]> {
  const pods = await workers.find({ heartbeat_at: { $gt: since } }).toArray();
  return pods.map(({ pod_id, heartbeat_at, format, long_targets }) => ({
    pod_id,
    heartbeat_at,
    format: format ?? (long_targets ? 2 : 1),
  }));
}
