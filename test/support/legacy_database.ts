/** Creates a database in the format of the legacy engine, with its indexes, partitions, and jobs in every state. */
import type { Connection, mongo } from 'mongoose';
import mongoose from 'mongoose';
import { createHash } from 'node:crypto';

type Doc = Record<string, unknown>;

const { ObjectId } = mongoose.Types;
/**
 * The legacy engine's partition hash. It is implemented separately from Sidelane's hash, so that tests can check that
 * both give the same partition.
 */
export const legacyPartitionOf = (key: string): number =>
  Number(BigInt(`0x${createHash('md5').update(key).digest('hex')}`) % 64n);

export const legacyJobIds = {
  sentOnce: new ObjectId(),
  sentAgain: new ObjectId(),
  settled: new ObjectId(),
  delivered: new ObjectId(),
};

export async function createLegacyDatabase(connection: Connection, at: Date): Promise<void> {
  const collection = (name: string): mongo.Collection => connection.db!.collection(name);
  const pending = { partialFilterExpression: { status: 'PENDING' } };
  const running = { partialFilterExpression: { status: 'RUNNING' } };
  const exclusive = { partialFilterExpression: { status: 'RUNNING', running_code: { $exists: true } } };
  await collection('jobs').createIndex({ lane: 1, partition: 1, next_run_at: 1 }, pending);
  await collection('jobs').createIndex({ lease_until: 1 }, running);
  await collection('jobs').createIndex({ dedupe_key: 1 }, { unique: true });
  await collection('jobs').createIndex({ running_code: 1 }, { unique: true, ...exclusive });
  await collection('job_partitions').createIndex({ partition: 1 }, { unique: true });
  await collection('job_partitions').createIndex({ owner: 1 });
  await collection('job_workers').createIndex({ pod_id: 1 }, { unique: true });
  await collection('job_workers').createIndex({ heartbeat_at: 1 });
  await collection('schedules').createIndex({ code: 1 }, { unique: true });
  await collection('schedules').createIndex({ next_run_at: 1 }, { partialFilterExpression: { enabled: true } });

  const later = new Date(at.getTime() + 60_000);
  const job = (fields: Doc): Doc => ({
    code: fields['target'],
    version: 0,
    status: 'PENDING',
    attempts: 0,
    next_run_at: at,
    payload: { of: fields['dedupe_key'] },
    trace_id: 't',
    created_at: at,
    updated_at: at,
    __v: 0,
    partition: legacyPartitionOf(String(fields['key'] ?? fields['dedupe_key'])),
    ...fields,
  });
  const claim = { status: 'RUNNING', claimed_by: 'old', claim_token: 'x', lease_until: at };
  const nightly = { target: 'schedule:nightly', code: 'nightly', lane: 'long' };
  const slot = new Date(at.getTime() - 3_600_000).toISOString();
  await collection('jobs').insertMany([
    job({ target: 'once', lane: 'fast', key: 'K1', version: 3, dedupe_key: 'K1:3' }),
    job({ target: 'once', lane: 'fast', key: 'K1', version: 1, dedupe_key: 'K1:1', attempts: 2, next_run_at: later }),
    job({ target: 'once', lane: 'fast', key: 'K1', version: 2, dedupe_key: 'K1:2' }),
    job({ target: 'once', lane: 'fast', key: null, dedupe_key: 'no-key', payload: { at, id: legacyJobIds.settled } }),
    job({ target: 'once', lane: 'fast', key: 'K3', dedupe_key: 'K3', status: 'DEAD', closed_at: at, attempts: 6 }),
    job({
      target: 'once',
      lane: 'fast',
      key: 'K7',
      dedupe_key: 'K7',
      status: 'DEAD',
      closed_at: at,
      last_error: 'no answer',
    }),
    job({ _id: legacyJobIds.sentOnce, target: 'once', lane: 'fast', key: 'K4', dedupe_key: 'sent-once' }),
    job({ _id: legacyJobIds.sentAgain, target: 'again', lane: 'fast', key: 'K5', dedupe_key: 'sent-again' }),
    job({
      _id: legacyJobIds.settled,
      target: 'once',
      lane: 'fast',
      key: 'K6',
      dedupe_key: 'settled',
      outcome_token: 'T6',
    }),
    job({ target: 'report', lane: 'long', dedupe_key: 'waits' }),
    job({ target: 'report', lane: 'long', dedupe_key: 'ran', ...claim }),
    job({ ...nightly, dedupe_key: `nightly:${slot}`, payload: { slot }, ...claim, running_code: 'nightly' }),
  ]);
  const markers = new Map<number, Doc>([
    [legacyPartitionOf('K4'), { inflight: [String(legacyJobIds.sentOnce)], inflight_token: 'T4' }],
    [legacyPartitionOf('K5'), { inflight: [String(legacyJobIds.sentAgain)], inflight_token: 'T5' }],
    [legacyPartitionOf('K6'), { inflight: [String(legacyJobIds.settled)], inflight_token: 'T6' }],
    [63, { inflight: [String(legacyJobIds.delivered)], inflight_token: 'T63' }], // this job is already deleted
  ]);
  await collection('job_partitions').insertMany(
    Array.from({ length: 64 }, (_, partition) => {
      const free = { partition, owner: null, inflight: [], created_at: at, updated_at: at, __v: 0 };
      return markers.has(partition) ? { ...free, owner: 'old', lease_until: at, ...markers.get(partition) } : free;
    }),
  );
  await collection('job_workers').insertOne({ pod_id: 'old', heartbeat_at: new Date(at.getTime() - 3_600_000) });
  await collection('job_counters').insertOne({ key: 'K1', seq: 3 });
  await collection('schedules').insertMany([
    { code: 'nightly', cron: '0 1 * * *', enabled: true, missed_slot_policy: 'run_once', next_run_at: at, __v: 0 },
    { code: 'weekly', cron: '0 1 * * 1', enabled: false, cron_override: '0 2 * * 1', next_run_at: at, retry_count: 3 },
  ]);
}
