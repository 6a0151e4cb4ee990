/**
 * With a large backlog, each admin query must use an index and examine no more documents than its limit. The tests
 * capture the commands that the driver sends and run `explain` on them.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { countByTarget } from '../../src/admin/store/job_counts.store.js';
import { countJobs, listJobs } from '../../src/admin/store/job_list.store.js';
import { readDeadBatch } from '../../src/admin/store/bulk_actions.store.js';
import { listWaitingByKey, readKeysAfter } from '../../src/admin/store/blocked_keys.store.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import mongoose from 'mongoose';
import { plansOf, recordCommands, type Command } from '../../scripts/bench/capture_query_plans.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';

const LIMIT = 20;
/**
 * The number of jobs in each group of test data. With this many, the query planner prefers an index to a collection
 * scan and sort.
 */
const BACKLOG = 4_000;
const database = new TestDatabase();
let pod: TestPod;

async function captureCommands(work: () => Promise<unknown>): Promise<Command[]> {
  const commands: Command[] = [];
  await work().finally(recordCommands(pod.connection, commands));
  return commands;
}

beforeAll(async () => {
  pod = await database.pod();
  const now = pod.now();
  const makeJob = (index: number, overrides: Partial<JobDoc>): object => ({
    code: 'c',
    target: 'a:a',
    lane: 'fast',
    order_key: `k${index % 50}`,
    key: `k${index % 50}`,
    partition: index % 4,
    version: index,
    dedupe_key: `${overrides.status}-${overrides.lane}-${overrides.target}-${index}`,
    status: 'PENDING',
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: now,
    next_run_at: now,
    ...(overrides.status === 'DEAD' && { closed_at: new Date(now.getTime() - index) }),
    ...overrides,
  });
  const makeBacklog = (overrides: Partial<JobDoc>): object[] =>
    Array.from({ length: BACKLOG }, (_, index) => makeJob(index, overrides));
  const backlogs: Partial<JobDoc>[] = [
    { status: 'DEAD' },
    { status: 'DEAD', target: 'b:b' },
    { status: 'DONE' },
    {},
    { lane: 'long', target: 'l:l' },
  ];
  for (const backlog of backlogs) await pod.jobs.insertMany(makeBacklog(backlog) as JobDoc[]);
}, 120_000);
afterAll(async () => {
  await database.drop();
});

describe('examines no more documents than the limit in a large backlog', () => {
  const targets = [
    { name: 'a:a', lane: 'fast' as const },
    { name: 'b:b', lane: undefined },
    { name: 'l:l', lane: 'long' as const },
  ];
  it.each<[name: string, work: () => Promise<unknown>, limit: number]>([
    ['counts by status and target', () => countByTarget(pod.collections, targets, LIMIT), 4 * (LIMIT + 1)],
    ['the count for a status', () => countJobs(pod.collections, { status: 'DEAD' }, LIMIT), LIMIT + 1],
    [
      'the count of dead jobs for a target',
      () => countJobs(pod.collections, { status: 'DEAD', target: 'a:a' }, LIMIT),
      LIMIT + 1,
    ],
    ['the count for a key', () => countJobs(pod.collections, { status: 'DEAD', key: 'k1' }, LIMIT), LIMIT + 1],
    ['the count of all jobs', () => countJobs(pod.collections, {}, LIMIT), LIMIT + 1],
    [
      'a page filtered by status',
      () => listJobs(pod.collections, { status: 'DEAD' }, { skip: 0, limit: LIMIT, scan_limit: LIMIT }),
      LIMIT,
    ],
    [
      'a page of dead jobs for a target, regardless of newer jobs of other targets',
      () => listJobs(pod.collections, { status: 'DEAD', target: 'a:a' }, { skip: 0, limit: LIMIT, scan_limit: LIMIT }),
      LIMIT,
    ],
    [
      'a batch of a bulk action',
      () =>
        readDeadBatch(
          pod.collections,
          { target: 'a:a', to: new Date(pod.now().getTime() + 1) },
          { limit: LIMIT, scan_limit: LIMIT },
        ),
      LIMIT,
    ],
    [
      'a page of dead jobs by failure time, after a cursor',
      () =>
        listJobs(
          pod.collections,
          { status: 'DEAD' },
          {
            before: { _id: new mongoose.Types.ObjectId(), closed_at: new Date(pod.now().getTime() - 2_000) },
            skip: 0,
            limit: LIMIT,
            scan_limit: LIMIT,
          },
        ),
      // The query also examines two jobs (one per target) that have the same `closed_at` as the pagination cursor.
      LIMIT + 2,
    ],
    [
      'the waiting jobs of one key',
      () =>
        listWaitingByKey(
          pod.collections,
          { key: 'k13', partition: 1, targets: ['a:a', 'b:b', 'n:n'] },
          { skip: 0, limit: LIMIT },
        ),
      LIMIT + 3, // One extra index seek per target.
    ],
    ['keys in order', () => readKeysAfter(pod.collections, { limit: LIMIT }), LIMIT],
    [
      'keys after a cursor',
      () => readKeysAfter(pod.collections, { after: { target: 'a:a', partition: 1, order_key: 'k13' }, limit: LIMIT }),
      LIMIT,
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

it('returns exact counts below the limit', async () => {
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

it('counts per target only if a status exceeds the limit', async () => {
  const requested = [
    { name: 'a:a', lane: 'fast' as const },
    { name: 'n:n', lane: undefined },
  ];
  const count = async (limit: number): Promise<number> => {
    const commands = await captureCommands(async () => {
      const { targets } = await countByTarget(pod.collections, requested, limit);
      const expected = { count: Math.min(BACKLOG, limit), at_least: limit < BACKLOG };
      expect(targets.get('PENDING')?.get('a:a')).toEqual(expected);
      expect(targets.get('DEAD')?.get('a:a')).toEqual(expected);
    });
    return commands.length;
  };
  // With this high limit, each of the four statuses gets its own command. A combined command could scan too many jobs.
  expect(await count(100_000)).toBe(4);
  // The low limit needs six commands:
  // - One command counts the jobs of all statuses.
  // - Two commands search for target names, one for waiting jobs and one for dead jobs.
  // - Two commands continue those searches, because each search found an unexpected target.
  // - One command counts the jobs of each target.
  expect(await count(LIMIT)).toBe(1 + 2 + 2 + 1);
});
