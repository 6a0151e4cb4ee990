/**
 * What the admin's reads cost with a backlog behind them: each branch follows an index and looks at no more documents
 * than its limit. The commands are taken from the wire and explained by the database.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { countByTarget } from '../../src/admin/store/counts.store.js';
import { countJobs, listJobs } from '../../src/admin/store/job_list.store.js';
import { readSlice } from '../../src/admin/store/bulk.store.js';
import { listWaitingOf, readKeysBehind } from '../../src/admin/store/blocked_keys.store.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import mongoose from 'mongoose';
import { plansOf, record, type Command } from '../../scripts/bench/query_plans.js';
import { TestDatabase, type TestPod } from '../support/pod.js';

const MOST = 20;
/** Enough for the planner to prefer an index to reading and sorting everything. */
const BACKLOG = 4_000;
const database = new TestDatabase();
let pod: TestPod;

async function sent(work: () => Promise<unknown>): Promise<Command[]> {
  const commands: Command[] = [];
  await work().finally(record(pod.connection, commands));
  return commands;
}

beforeAll(async () => {
  pod = await database.pod();
  const now = pod.now();
  const row = (index: number, more: Partial<JobDoc>): object => ({
    code: 'c',
    target: 'a:a',
    lane: 'fast',
    order_key: `k${index % 50}`,
    key: `k${index % 50}`,
    partition: index % 4,
    version: index,
    dedupe_key: `${more.status}-${more.lane}-${more.target}-${index}`,
    status: 'PENDING',
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: now,
    next_run_at: now,
    ...(more.status === 'DEAD' && { closed_at: new Date(now.getTime() - index) }),
    ...more,
  });
  const many = (more: Partial<JobDoc>): object[] => Array.from({ length: BACKLOG }, (_, index) => row(index, more));
  const backlogs: Partial<JobDoc>[] = [
    { status: 'DEAD' },
    { status: 'DEAD', target: 'b:b' },
    { status: 'DONE' },
    {},
    { lane: 'long', target: 'l:l' },
  ];
  for (const backlog of backlogs) await pod.jobs.insertMany(many(backlog) as JobDoc[]);
}, 120_000);
afterAll(async () => {
  await database.drop();
});

describe('of a backlog, no more documents than the limit are looked at', () => {
  const targets = [
    { name: 'a:a', lane: 'fast' as const },
    { name: 'b:b', lane: undefined },
    { name: 'l:l', lane: 'long' as const },
  ];
  it.each<[name: string, work: () => Promise<unknown>, limit: number]>([
    ['counts by status and target', () => countByTarget(pod.collections, targets, MOST), 4 * (MOST + 1)],
    ['the total of a status', () => countJobs(pod.collections, { status: 'DEAD' }, MOST), MOST + 1],
    ['the total of a DEAD target', () => countJobs(pod.collections, { status: 'DEAD', target: 'a:a' }, MOST), MOST + 1],
    ['the total of a key', () => countJobs(pod.collections, { status: 'DEAD', key: 'k1' }, MOST), MOST + 1],
    ['the total of everything', () => countJobs(pod.collections, {}, MOST), MOST + 1],
    [
      'a page of a status',
      () => listJobs(pod.collections, { status: 'DEAD' }, { skip: 0, limit: MOST, look: MOST }),
      MOST,
    ],
    [
      'a page of a DEAD target, however many newer rows others have',
      () => listJobs(pod.collections, { status: 'DEAD', target: 'a:a' }, { skip: 0, limit: MOST, look: MOST }),
      MOST,
    ],
    [
      'a slice of a bulk action',
      () =>
        readSlice(
          pod.collections,
          { target: 'a:a', to: new Date(pod.now().getTime() + 1) },
          { limit: MOST, look: MOST },
        ),
      MOST,
    ],
    [
      'a page of all DEAD rows by their death, behind a place',
      () =>
        listJobs(
          pod.collections,
          { status: 'DEAD' },
          {
            before: { _id: new mongoose.Types.ObjectId(), closed_at: new Date(pod.now().getTime() - 2_000) },
            skip: 0,
            limit: MOST,
            look: MOST,
          },
        ),
      MOST + 2, // two targets have rows that died at this very moment
    ],
    [
      'the waiting rows of one key',
      () =>
        listWaitingOf(
          pod.collections,
          { key: 'k13', partition: 1, targets: ['a:a', 'b:b', 'n:n'] },
          { skip: 0, limit: MOST },
        ),
      MOST + 3, // and a seek for each target
    ],
    ['keys in order', () => readKeysBehind(pod.collections, { limit: MOST }), MOST],
    [
      'keys behind a place',
      () => readKeysBehind(pod.collections, { after: { target: 'a:a', partition: 1, order_key: 'k13' }, limit: MOST }),
      MOST,
    ],
  ])('%s', async (_, work, limit) => {
    const plans = await plansOf(pod.connection, work);
    expect(plans.length).toBeGreaterThan(0);
    for (const plan of plans) {
      expect(plan).toMatchObject({ sorts: false });
      expect(plan.indexes).not.toEqual([]);
      expect(Math.max(plan.documents, plan.keys)).toBeLessThanOrEqual(limit);
    }
  });
});

it('counts what it says', async () => {
  const { statuses, targets } = await countByTarget(
    pod.collections,
    [
      { name: 'a:a', lane: 'fast' },
      { name: 'l:l', lane: 'long' },
      { name: 'n:n', lane: undefined },
    ],
    100_000,
  );
  expect([...statuses.values()].map((each) => each.count)).toEqual([2 * BACKLOG, 0, 2 * BACKLOG, BACKLOG]);
  expect(targets.get('DEAD')?.get('a:a')).toEqual({ count: BACKLOG, at_least: false });
  expect(targets.get('PENDING')?.get('l:l')).toEqual({ count: BACKLOG, at_least: false });
  expect(targets.get('PENDING')?.has('n:n')).toBe(false);
});

it('counts target by target only what is more than its limit', async () => {
  const asked = [
    { name: 'a:a', lane: 'fast' as const },
    { name: 'n:n', lane: undefined },
  ];
  const count = async (most: number): Promise<number> => {
    const commands = await sent(async () => {
      const { targets } = await countByTarget(pod.collections, asked, most);
      const expected = { count: Math.min(BACKLOG, most), at_least: most < BACKLOG };
      expect(targets.get('PENDING')?.get('a:a')).toEqual(expected);
      expect(targets.get('DEAD')?.get('a:a')).toEqual(expected);
    });
    return commands.length;
  };
  expect(await count(100_000)).toBe(4); // one command for each: none may look at so many rows for all
  // All statuses; names of waiting rows and of DEAD ones, and behind those that nobody expected; then all counts.
  expect(await count(MOST)).toBe(1 + 2 + 2 + 1);
});
