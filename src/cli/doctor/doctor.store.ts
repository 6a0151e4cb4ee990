/** The queries that only `npx sidelane doctor` needs. The command also reuses queries of the engine. */
import type { Connection, mongo } from 'mongoose';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { SampledJob } from './malformed_jobs.js';

export interface Server {
  readonly version: string;
  /** Absent on a standalone server, which does not support transactions. */
  readonly replica_set?: string;
  readonly members: number;
}

/** Lets a command run on a secondary, because `npx sidelane doctor` must also work while there is no primary. */
export const ANY_MEMBER = { readPreference: 'primaryPreferred' } as const;

export async function readServer(connection: Connection): Promise<Server> {
  const admin = connection.db!.admin();
  const { version } = (await admin.command({ buildInfo: 1 }, ANY_MEMBER)) as { version: string };
  const hello = (await admin.command({ hello: 1 }, ANY_MEMBER)) as { setName?: string; msg?: string; hosts?: string[] };
  const replica_set = hello.setName ?? (hello.msg === 'isdbgrid' ? 'a sharded cluster' : undefined);
  return { version, members: hello.hosts?.length ?? 0, ...(replica_set && { replica_set }) };
}

export async function readTimeOfAnyMember(connection: Connection): Promise<Date> {
  return (await connection.db!.admin().command({ hello: 1 }, ANY_MEMBER))['localTime'] as Date;
}

const SAMPLED_FIELDS = {
  status: 1,
  lane: 1,
  target: 1,
  partition: 1,
  order_key: 1,
  next_run_at: 1,
  priority: 1,
  bytes: 1,
  lease_until: 1,
  claim_token: 1,
} as const satisfies Partial<Record<keyof SampledJob, 1>>;

/**
 * Reads a sample of jobs: the oldest and the newest PENDING jobs, and the oldest and the newest RUNNING jobs. Also
 * reads the newest jobs of any status, because another program may write a status that the engine does not know. Each
 * of these five queries returns at most `limit` jobs.
 */
export async function sampleJobs({ jobs }: JobsCollections, limit: number): Promise<SampledJob[]> {
  const read = (filter: object, sort: mongo.Sort, hint: string): Promise<SampledJob[]> =>
    jobs.find(filter, { projection: SAMPLED_FIELDS, sort, ...oneBatch(limit), hint }).toArray();
  const docs = await read({}, { _id: -1 }, '_id_');
  for (const status of ['PENDING', 'RUNNING']) {
    // The sort follows the index order, so the server can stop at the limit.
    docs.push(...(await read({ status }, { status: 1, _id: -1 }, 'admin')));
    docs.push(...(await read({ status }, { status: -1, _id: 1 }, 'admin')));
  }
  return [...new Map(docs.map((doc) => [String(doc._id), doc])).values()];
}

/** The mongosh command that an operator can run to release these partitions. */
export const releasePartitionsCommand = (prefix: string, partitions: readonly string[]): string =>
  `db.${prefix}job_partitions.updateMany({ partition: { $in: [${partitions.join(', ')}] } }, { $set: { owner: null, lease_until: null } })`;
