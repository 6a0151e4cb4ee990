/**
 * Tests race conditions. This process calls `JobControl` while three worker processes compete for the same jobs. The
 * workers record each run in a collection (the ledger). The result of each call must match what happened to the job,
 * and the workers must never exceed a concurrency limit or rate limit.
 */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import type { mongo } from 'mongoose';
import type { EnqueueOptions } from '../../../src/jobs/enqueue/build_job.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import { startChild, type Child } from '../../support/start_child_process.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import * as race from '../../support/race_test_targets.js';
import { realClock } from '../../support/real_clock.js';
import { sized } from '../../support/choose_test_size.js';
import { waitFor } from '../../support/wait_for.js';

const TIMEOUT_MS = 60_000;
const CANCELS = sized(100, 500);
const DELAY_MS = 10_000;
const db = new TestDatabase();
let children: Child[] = [];
let pod: TestPod;
let control: JobControl;
let ledger: race.Ledger;

beforeAll(async () => {
  pod = await db.pod({ partitions: 8 }, race.racingTargets(), await realClock());
  control = pod.module.get(JobControl);
  ledger = race.ledgerOf(pod.connection);
  children = [1, 2, 3].map(() => startChild('test/support/race_test_pod.ts', { URI: db.uri, DB: db.name }));
  await Promise.all(children.map((child) => child.waitForOutput('ready')));
}, 2 * TIMEOUT_MS);
afterAll(async () => {
  await Promise.all(children.map((child) => child.end()));
  await db.drop();
});

const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
const enqueue = (target: string, payload: race.RacePayload, options?: EnqueueOptions) =>
  pod.sideEffect.enqueue(target, payload, options);
const order = (orders: readonly race.Command[]) =>
  pod.sideEffect.enqueueMany(orders.map((payload) => ({ target: race.COMMAND, payload })));
/** Waits until no matching job is waiting or running. */
const waitUntilIdle = (filter: mongo.Filter<mongo.Document> = {}, beforeEachPoll?: () => Promise<void>) =>
  waitFor(
    'every job has ended',
    async () => {
      await beforeEachPoll?.();
      return (await pod.jobs.countDocuments({ status: { $in: ['PENDING', 'RUNNING'] }, ...filter })) === 0;
    },
    TIMEOUT_MS,
  );
const runsOf = (...targets: readonly string[]) =>
  ledger.runs
    .find({ target: { $in: [...targets] } })
    .sort({ from: 1 })
    .toArray();

/** Returns the peak number of concurrent runs. If a run recorded no end time, the callback `until` provides one. */
function peakConcurrency(runs: readonly race.Run[], until: (run: race.Run) => Date = () => new Date()): number {
  const steps = runs.flatMap((run) => [
    { at: run.from, by: 1 },
    { at: run.to ?? until(run), by: -1 },
  ]);
  let running = 0;
  return Math.max(
    ...steps.sort((a, b) => a.at.getTime() - b.at.getTime() || a.by - b.by).map(({ by }) => (running += by)),
  );
}

/**
 * Makes an action, such as a cancel, race with a worker that starts the job. Runs at least `count` races, ten at a
 * time.
 *
 * The callback `act` runs one race. It enqueues a job, waits, and performs the action. It returns true if the action
 * came before the job's start. To wait, it reads from the database; its `reads` parameter says how often.
 *
 * This function adjusts that wait, so that the action wins about half of the races. It continues until each side has
 * won more than `count / 20` races. So the test times out if one side never wins.
 */
async function raceStarts(count: number, act: (n: number, reads: number) => Promise<boolean>): Promise<void> {
  let late = 2;
  let wins = 0;
  for (let n = 0; n < count || Math.min(wins, n - wins) <= count / 20; n += 10) {
    const won = await Promise.all(numbers(10).map((i) => act(n + i, Math.max(0, late + 2 - ((n + i) % 5)))));
    wins += won.filter(Boolean).length;
    late = Math.max(0, late + Math.sign(won.filter(Boolean).length - 5));
  }
}

it(
  `reports the correct result for ${CANCELS} cancels that race with job starts`,
  async () => {
    const results = new Map<string, string>();
    const cancel = async (n: number, reads: number): Promise<boolean> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `cancel ${n}`;
      await enqueue(target, {}, { dedupe_key, ...(n % 3 === 0 && { key: `${n % 7}`, version: n }) });
      for (let read = 0; read < reads; read++) await pod.jobs.findOne({ dedupe_key });
      const result = await control.cancel(target, dedupe_key);
      results.set(dedupe_key, result);
      return result === 'cancelled';
    };
    await raceStarts(CANCELS, cancel);
    await waitUntilIdle();
    const started = new Set((await runsOf(...race.PLAIN)).map(({ dedupe_key }) => dedupe_key));
    const wrong = [...results].filter(([key, result]) => started.has(key) === (result === 'cancelled'));
    expect(wrong).toEqual([]);
  },
  4 * TIMEOUT_MS,
);

it(
  'runs a job once if a reschedule races with its start, at the new time only if the reschedule won',
  async () => {
    const results = new Map<string, string>();
    const times = new Map<string, Date>();
    const reschedule = async (n: number, reads: number): Promise<boolean> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `later ${n}`;
      await enqueue(target, {}, { dedupe_key });
      for (let read = 0; read < reads; read++) await pod.jobs.findOne({ dedupe_key });
      const run_at = new Date(Date.now() + DELAY_MS);
      times.set(dedupe_key, run_at);
      const result = await control.reschedule(target, dedupe_key, { run_at });
      results.set(dedupe_key, result);
      return result === 'rescheduled';
    };
    await raceStarts(sized(50, 200), reschedule);
    await waitUntilIdle();
    const runs = (await runsOf(...race.PLAIN)).filter(({ dedupe_key }) => results.has(dedupe_key));
    expect(runs.map(({ dedupe_key }) => dedupe_key).sort()).toEqual([...results.keys()].sort());
    // A rescheduled job starts after `DELAY_MS`, and any other job starts immediately. The threshold is halfway between
    // the two, so that clock skew does not affect the result.
    const wasRescheduled = ({ dedupe_key, from }: race.Run): boolean =>
      from.getTime() > times.get(dedupe_key)!.getTime() - DELAY_MS / 2;
    const wrong = runs.filter((run) => wasRescheduled(run) !== (results.get(run.dedupe_key) === 'rescheduled'));
    expect(wrong).toEqual([]);
  },
  TIMEOUT_MS,
);

it(
  'runs a dead job once per successful retry when several callers retry it concurrently',
  async () => {
    const retried = new Map<string, number>();
    const retry = async (n: number): Promise<void> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `dead ${n}`;
      await enqueue(target, { refuse: true }, { dedupe_key });
      let count = 0;
      while (count < 4) {
        const results = await Promise.all([1, 2].map(() => control.retry(target, dedupe_key)));
        count += results.filter((result) => result === 'retried').length;
      }
      retried.set(dedupe_key, count);
    };
    await Promise.all(numbers(20).map(retry));
    await waitUntilIdle();
    const runs = await runsOf(...race.PLAIN);
    for (const [key, count] of retried) {
      expect([key, runs.filter(({ dedupe_key }) => dedupe_key === key)]).toMatchObject([key, { length: count + 1 }]);
    }
  },
  TIMEOUT_MS,
);

it(
  'either starts a job before its start_before or reports too_late, never both',
  async () => {
    const now = Date.now();
    // Within each ordering key, earlier jobs get later `start_before` deadlines. So the first jobs run and the last
    // ones expire.
    const items = numbers(100).map((n) => ({
      target: race.WITH_ON_END[n % 2]!,
      payload: { hold_ms: 10 },
      key: `${n % 4}`,
      dedupe_key: `late ${n}`,
      start_before: new Date(now + (n < 4 ? 60_000 : 50 * (100 - n))),
    }));
    await pod.sideEffect.enqueueMany(items);
    await waitUntilIdle();
    const runs = new Map((await runsOf(...race.WITH_ON_END)).map((run) => [run.dedupe_key, run]));
    const ends = await ledger.ends.find().toArray();
    expect([...runs.keys(), ...ends.map(({ dedupe_key }) => dedupe_key)].sort()).toEqual(
      items.map(({ dedupe_key }) => dedupe_key).sort(),
    );
    expect(new Set(ends.map(({ why }) => why))).toEqual(new Set(['too_late']));
    expect(runs.size).toBeGreaterThan(0);
    const late = items.filter(({ dedupe_key, start_before }) => {
      const run = runs.get(dedupe_key);
      return run && run.began > start_before;
    });
    expect(late).toEqual([]);
  },
  TIMEOUT_MS,
);

it(
  'never exceeds a rate limit that two targets share',
  async () => {
    const { limit, window_ms } = race.RATE_LIMIT;
    const jobs = 2 * limit;
    await pod.sideEffect.enqueueMany(numbers(jobs).map((n) => ({ target: race.LIMITED[n % 2]!, payload: {} })));
    await waitUntilIdle();
    const starts = (await runsOf(...race.LIMITED)).map(({ began }) => began.getTime());
    expect(starts).toHaveLength(jobs);
    // Count the starts in a window that is 5 s shorter than the rate limit's window. The 5 s cover the delay between a
    // job's request to the rate limiter and its start: up to three database round trips plus one second, and any stall
    // of the machine.
    const window = window_ms - 5_000;
    const startsPerWindow = starts.map((from) => starts.filter((at) => at >= from && at < from + window).length);
    expect(Math.max(...startsPerWindow)).toBeLessThanOrEqual(limit);
  },
  TIMEOUT_MS,
);

it(
  'runs a debounced job after the last trigger, and never twice concurrently for one key',
  async () => {
    const customers = ['ada', 'bob', 'eve'];
    await ledger.customers.insertMany(customers.map((_id) => ({ _id, changes: 0 })));
    const changes = 30;
    await order(numbers(changes * customers.length).map((n) => ({ index: customers[n % customers.length]! })));
    await waitUntilIdle();
    for (const key of customers) {
      const runs = (await runsOf(race.INDEX)).filter((run) => run.key === key);
      const seen = runs.map(({ payload }) => payload.n!);
      expect(seen).toEqual([...new Set(seen)].sort((a, b) => a - b));
      expect(seen.at(-1)).toBe(changes);
      expect(seen.length).toBeLessThan(changes);
      expect(peakConcurrency(runs)).toBe(1);
    }
  },
  TIMEOUT_MS,
);

it(
  'creates one job when several processes debounce the same key concurrently',
  async () => {
    const customers = numbers(10).map((n) => `new ${n}`);
    await order(customers.flatMap((later) => numbers(6).map(() => ({ later }))));
    await waitUntilIdle({ target: race.COMMAND });
    expect(await pod.jobs.countDocuments({ target: race.INDEX })).toBe(customers.length);
    for (const key of customers) expect(await control.cancel(race.INDEX, key)).toBe('cancelled');
    expect(await pod.jobs.countDocuments({ target: race.INDEX })).toBe(0);
  },
  TIMEOUT_MS,
);

it(
  'creates one job per slot while several processes set a schedule, and none after its removal',
  async () => {
    const slots = async (name: string) =>
      (await runsOf(race.SLOT))
        .filter(({ headers }) => headers['schedule'] === name)
        .map(({ headers }) => headers['slot']!);
    const names = ['a', 'b', 'c', 'd'];
    for (let n = 0; (await slots('a')).length < 5; n++) {
      // Alternate between two cron expressions for "every second", so that each update recomputes the schedule's next
      // run time.
      const cron = n % 2 === 0 ? '* * * * * *' : '*/1 * * * * *';
      await order(names.flatMap((set) => numbers(3).map((i) => ({ set, cron, n: 3 * n + i }))));
      await waitUntilIdle({ target: race.COMMAND });
    }
    const [witness, ...others] = names;
    await order(others.flatMap((remove) => numbers(3).map(() => ({ remove }))));
    await waitUntilIdle({ target: race.COMMAND });
    const gone = new Date(Date.now() + 1_000).toISOString(); // allow for clock skew between pods
    const after = async (name: string) => (await slots(name)).filter((slot) => slot > gone);
    await waitFor('the next slots', async () => (await after(witness!)).length > 1);
    for (const name of others) expect(await after(name)).toEqual([]);
    await order([{ remove: witness! }]);
    await waitUntilIdle();
    for (const name of names) {
      const all = await slots(name);
      expect(all).toHaveLength(new Set(all).size);
      expect(all.length).toBeGreaterThan(1);
    }
  },
  TIMEOUT_MS,
);

it(
  'keeps each tenant within max_running and runs all jobs when a pod is killed',
  async () => {
    const tenants = ['ada', 'bob', 'eve'];
    const jobs = 20 * tenants.length;
    // The first job of each tenant is slow, so that the test has time to kill a pod that is running such a job.
    const items = numbers(jobs).map((n) => ({
      target: race.TENANT,
      payload: { hold_ms: n < tenants.length ? 1_000 : 30 },
      key: tenants[n % tenants.length]!,
    }));
    await pod.sideEffect.enqueueMany(items);
    let victim: Child | undefined;
    await waitFor('a slow job is running', async () => {
      const run = await ledger.runs.findOne({ target: race.TENANT, 'payload.hold_ms': 1_000 });
      return (victim = children.find(({ process }) => process.pid === run?.pod)) !== undefined;
    });
    const killed = new Date();
    await victim!.end('SIGKILL');
    // Expire the killed pod's leases before every check, not only once. The pod may have sent a command to claim a job
    // just before the kill, and MongoDB may apply that command later.
    await waitUntilIdle({}, () => expireLeases(victim!));
    const runs = await runsOf(race.TENANT);
    const ended = new Set(runs.filter((run) => run.to).map(({ dedupe_key }) => dedupe_key));
    expect(ended.size).toBe(jobs);
    for (const key of tenants) {
      expect(peakConcurrency(runs.filter((run) => run.key === key), () => killed)).toBe(race.TENANT_MAX_RUNNING); // prettier-ignore
    }
  },
  TIMEOUT_MS,
);

/** Expires a killed pod's leases and claims, so that other pods can take over without waiting. */
async function expireLeases({ process: { pid } }: Child): Promise<void> {
  const id = new RegExp(`:${pid}:`);
  const over = { $set: { lease_until: new Date(0) } };
  await pod.collections.partitions.updateMany({ owner: id }, over);
  await pod.jobs.updateMany({ status: 'RUNNING', claimed_by: id }, over);
}
