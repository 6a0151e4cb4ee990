/** What only `npx sidelane doctor` reads. The rest are the engine's own queries. */
import type { Connection, mongo } from 'mongoose';
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { SampledRow } from './unfindable.js';

export interface Server {
  readonly version: string;
  /** Missing: no transactions. */
  readonly replica_set?: string;
  readonly members: number;
}

/** `doctor` also has to work while there is no primary. */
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

const SAMPLED = {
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
} as const satisfies Partial<Record<keyof SampledRow, 1>>;

/**
 * The oldest and the newest rows that wait or run, and the newest of all: somebody may write states that the engine does not
 * know. `most` of each.
 */
export async function sampleRows({ jobs }: JobsCollections, most: number): Promise<SampledRow[]> {
  const read = (filter: object, sort: mongo.Sort, hint: string): Promise<SampledRow[]> =>
    jobs.find(filter, { projection: SAMPLED, sort, ...oneBatch(most), hint }).toArray();
  const rows = await read({}, { _id: -1 }, '_id_');
  for (const status of ['PENDING', 'RUNNING']) {
    // Sorted as the index is, so that the server stops at the limit.
    rows.push(...(await read({ status }, { status: 1, _id: -1 }, 'admin')));
    rows.push(...(await read({ status }, { status: -1, _id: 1 }, 'admin')));
  }
  return [...new Map(rows.map((row) => [String(row._id), row])).values()];
}

/** For a person to type into the database's shell. */
export const shellToFree = (prefix: string, partitions: readonly string[]): string =>
  `db.${prefix}job_partitions.updateMany({ partition: { $in: [${partitions.join(', ')}] } }, { $set: { owner: null, lease_until: null } })`;
