/** Tests that the database sampler reports each invalid document state and accepts similar valid states. */
import { describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { randomUUID } from 'node:crypto';
import {
  findSharedConcurrencySlots,
  validatePartition,
  validateJob,
  Sampler,
  SeenSchedules,
  SeenLeases,
} from './harness/invalid_state_detector.js';
import { NEW_TARGETS } from './harness/pod_settings.js';

type SampledJob = Parameters<typeof validateJob>[0];
type Partition = Parameters<typeof validatePartition>[0];

const now = new Date();
const claim = { claimed_by: 'p', claim_token: 't', lease_until: now, started_at: now };
const cancel_requested = { at: now, by: 'a', reason: 'r' };
const pending = { lane: 'long', status: 'PENDING', next_run_at: now };
const running = { ...pending, status: 'RUNNING', ...claim };
const dead = { ...pending, status: 'DEAD', closed_at: now };
const done = { ...dead, status: 'DONE' };

describe('job validation', () => {
  it.each<[string, object]>([
    ['waits', pending],
    ['waits on the fast lane', { ...pending, lane: 'fast' }],
    ['runs', running],
    ['runs in a concurrency slot', { ...running, running_code: 'x' }],
    ['runs with a cancel request', { ...running, cancel_requested }],
    ['is DEAD', dead],
    ['is DONE', done],
  ])('accepts a job that %s', (_, job) => {
    expect(validateJob(job as SampledJob)).toBeUndefined();
  });

  it.each<[string, object]>([
    ['unknown lane', { ...pending, lane: 'slow' }],
    ['unknown status', { ...pending, status: 'WAITING' }],
    ['RUNNING on the fast lane', { ...running, lane: 'fast' }],
    ...Object.keys(claim).map((field): [string, object] => [
      'RUNNING with an incomplete claim',
      { ...running, [field]: undefined },
    ]),
    ['PENDING with a claim', { ...pending, lease_until: now }],
    ['PENDING with a claim', { ...pending, running_code: 'x' }],
    ['PENDING but closed', { ...pending, closed_at: now }],
    ['PENDING without a due time', { ...pending, next_run_at: undefined }],
    ['DEAD with a claim', { ...dead, claim_token: 't' }],
    ['DONE with a claim', { ...done, running_code: 'x' }],
    ['DEAD without closed_at', { ...dead, closed_at: undefined }],
    ['PENDING with a cancel request', { ...pending, cancel_requested }],
    ['DEAD with a cancel request', { ...dead, cancel_requested }],
    ['DONE with a cancel request', { ...done, cancel_requested }],
  ])('reports: %s', (problem, job) => {
    expect(validateJob(job as unknown as SampledJob)).toBe(problem);
  });

  it('reports a shared concurrency slot only if both jobs are RUNNING', () => {
    const jobs = [
      { ...running, running_code: 'x' },
      { ...running, running_code: 'x#2' },
      { ...running },
      { ...running },
      { ...pending, running_code: 'x' },
    ] as SampledJob[];
    expect(findSharedConcurrencySlots(jobs)).toEqual([]);
    expect(findSharedConcurrencySlots([...jobs, { ...running, running_code: 'x' } as SampledJob])).toEqual([
      'two RUNNING jobs in concurrency slot x',
    ]);
  });
});

describe('partition validation', () => {
  const free = { partition: 1, owner: null, lease_until: null, inflight: [] };
  const owned = { partition: 1, owner: 'p', lease_until: now, lease_token: 't', inflight: [] };
  const marker = { target: 'a', mode: 'at_most_once', token: 't', ids: [], at: now };

  it.each<[string, object]>([
    ['free', free],
    ['owned', owned],
    ...NEW_TARGETS.map((target): [string, object] => [
      `free, with a marker of ${target} that its last owner could not recover`,
      { ...free, inflight: [{ ...marker, target }] },
    ]),
    ['owned, with markers of two targets', { ...owned, inflight: [marker, { ...marker, target: 'b' }] }],
  ])('accepts a partition that is %s', (_, partition) => {
    expect(validatePartition(partition as Partition)).toBeUndefined();
  });

  it.each<[string, object]>([
    ['a lease without an owner', { ...free, lease_token: 't' }],
    ['a lease without an owner', { ...free, lease_until: now }],
    ['an owner without a lease', { ...owned, lease_token: undefined }],
    ['an owner without a lease', { ...owned, lease_until: null }],
    ['in-flight markers without an owner', { ...free, inflight: [marker] }],
    ['two in-flight markers for one target', { ...owned, inflight: [marker, marker] }],
    ...Object.keys(marker).map((field): [string, object] => [
      'a malformed in-flight marker',
      { ...owned, inflight: [{ ...marker, [field]: undefined }] },
    ]),
  ])('reports: %s', (problem, partition) => {
    expect(validatePartition(partition as unknown as Partition)).toBe(problem);
  });
});

describe('in-flight markers of locked jobs', () => {
  const ids = [new mongoose.Types.ObjectId(), new mongoose.Types.ObjectId()];
  const marker = { target: 'a', mode: 'at_most_once', token: 't', at: now };
  const owned = { partition: 1, owner: 'p', lease_until: now, lease_token: 't' };
  const withExtraMarker = (extra: object): Partition =>
    ({ ...owned, inflight: [{ ...marker, ids: [ids[1]], token: 'u' }, extra] }) as unknown as Partition;

  it('may coexist with another marker of the target only if they contain a single job', () => {
    const locks = { met: true };
    expect(validatePartition(withExtraMarker({ ...marker, ids: [ids[0]] }), locks)).toBeUndefined();
    const batchMarker = { ...marker, ids };
    const twice = { ...owned, inflight: [batchMarker, batchMarker] } as unknown as Partition;
    expect(validatePartition(twice, locks)).toBe('two in-flight markers for one target');
    expect(validatePartition(withExtraMarker({ ...marker, ids: [ids[0]] }))).toBe(
      'two in-flight markers for one target',
    );
  });
});

describe('history of overwritten values', () => {
  it('records each lease token once per partition, with the time when it was first seen', () => {
    const seen = new SeenLeases();
    seen.see([{ partition: 1, lease_token: 'a' }, { partition: 2 }], 10);
    seen.see(
      [
        { partition: 1, lease_token: 'b' },
        { partition: 2, lease_token: 'a' },
      ],
      20,
    );
    seen.see([{ partition: 1, lease_token: 'a' }], 30);
    expect(seen.list).toEqual([
      { partition: 1, leaseToken: 'a', at: 10 },
      { partition: 1, leaseToken: 'b', at: 20 },
      { partition: 2, leaseToken: 'a', at: 20 },
    ]);
  });

  it('records all processed and skipped slots, and only the latest next_run_at', () => {
    const at = (second: number): Date => new Date(second * 1_000);
    const seen = new SeenSchedules();
    seen.see([{ code: 'tick', next_run_at: at(2) }, { code: 'lost' }]);
    seen.see([{ code: 'tick', last_slot_at: at(2), next_run_at: at(4) }]);
    seen.see([{ code: 'tick', last_slot_at: at(6), last_skipped_at: at(4), next_run_at: at(8) }]);
    seen.see([{ code: 'tick', last_slot_at: at(6), last_skipped_at: at(4) }]);
    expect(seen.histories).toEqual([
      {
        code: 'tick',
        slots: [at(2), at(6)].map((slot) => slot.toISOString()),
        skipped: [at(4).toISOString()],
      },
      { code: 'lost', slots: [], skipped: [] },
    ]);
  });
});

describe('the sampler', () => {
  it('reads all three collections, and rejects if the final sample fails', async () => {
    const dbName = `t_${randomUUID().slice(0, 8)}`;
    const connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName }).asPromise();
    const sampler = new Sampler(connection);
    await connection.collection('jobs').insertOne({ ...pending, status: 'WAITING' });
    await connection
      .collection('job_partitions')
      .insertOne({ partition: 3, owner: null, lease_token: 't', inflight: [] });
    await connection.collection('schedules').insertOne({ code: 'tick', last_slot_at: now });
    sampler.start();
    await sampler.stop();
    expect([...sampler.found.keys()]).toEqual(['unknown status', 'a lease without an owner']);
    expect(sampler.leaseTokens).toMatchObject([{ partition: 3, leaseToken: 't' }]);
    expect(sampler.schedules).toEqual([{ code: 'tick', slots: [now.toISOString()], skipped: [] }]);
    expect([sampler.sampleCount, sampler.failure]).toEqual([1, undefined]);
    await connection.dropDatabase();
    await connection.close(true);
    await expect(sampler.stop()).rejects.toThrow();
    expect(sampler.sampleCount).toBe(1);
  });
});
