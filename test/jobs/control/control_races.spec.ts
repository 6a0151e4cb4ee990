/**
 * Business code in one process against the lanes of three others, and those against each other. The ledger tells what ran
 * (racing_targets.ts): what a call has answered is true, and no limit is exceeded for a moment.
 */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import type { mongo } from 'mongoose';
import type { EnqueueOptions } from '../../../src/jobs/enqueue/enqueue_row.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import { startChild, type Child } from '../../support/child.js';
import { TestDatabase, type TestPod } from '../../support/pod.js';
import * as race from '../../support/racing_targets.js';
import { realClock } from '../../support/real_clock.js';
import { sized } from '../../support/size.js';
import { waitFor } from '../../support/wait_for.js';

const PATIENCE_MS = 60_000;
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
  children = [1, 2, 3].map(() => startChild('test/support/racing_pod.ts', { URI: db.uri, DB: db.name }));
  await Promise.all(children.map((child) => child.said('ready')));
}, 2 * PATIENCE_MS);
afterAll(async () => {
  await Promise.all(children.map((child) => child.end()));
  await db.drop();
});

const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
const enqueue = (target: string, payload: race.Work, options?: EnqueueOptions) =>
  pod.sideEffect.enqueue(target, payload, options);
const order = (orders: readonly race.Order[]) =>
  pod.sideEffect.enqueueMany(orders.map((payload) => ({ target: race.ORDER, payload })));
/** Nothing waits or runs any more. */
const settled = (filter: mongo.Filter<mongo.Document> = {}, beforeEachLook?: () => Promise<void>) =>
  waitFor(
    'every job has ended',
    async () => {
      await beforeEachLook?.();
      return (await pod.jobs.countDocuments({ status: { $in: ['PENDING', 'RUNNING'] }, ...filter })) === 0;
    },
    PATIENCE_MS,
  );
const runsOf = (...targets: readonly string[]) =>
  ledger.runs
    .find({ target: { $in: [...targets] } })
    .sort({ from: 1 })
    .toArray();

/** Most of these runs that were under way at once. `until`: when one ended that has not told. */
function mostAtOnce(runs: readonly race.Run[], until: (run: race.Run) => Date = () => new Date()): number {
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
 * Ten at a time against starts, so many reads after the enqueue that on this machine about half of them win. Goes on until
 * each side has won a twentieth of `count`. If one side never wins, the test times out.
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
  `of ${CANCELS} cancels against starts none is wrong`,
  async () => {
    const answers = new Map<string, string>();
    const cancel = async (n: number, reads: number): Promise<boolean> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `cancel ${n}`;
      await enqueue(target, {}, { dedupe_key, ...(n % 3 === 0 && { key: `${n % 7}`, version: n }) });
      for (let read = 0; read < reads; read++) await pod.jobs.findOne({ dedupe_key });
      const answer = await control.cancel(target, dedupe_key);
      answers.set(dedupe_key, answer);
      return answer === 'cancelled';
    };
    await raceStarts(CANCELS, cancel);
    await settled();
    const started = new Set((await runsOf(...race.PLAIN)).map(({ dedupe_key }) => dedupe_key));
    const wrong = [...answers].filter(([key, answer]) => started.has(key) === (answer === 'cancelled'));
    expect(wrong).toEqual([]);
  },
  4 * PATIENCE_MS,
);

it(
  'a job that is put off while lanes look at it runs once: before the answer, or at its new time',
  async () => {
    const answers = new Map<string, string>();
    const times = new Map<string, Date>();
    const putOff = async (n: number, reads: number): Promise<boolean> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `later ${n}`;
      await enqueue(target, {}, { dedupe_key });
      for (let read = 0; read < reads; read++) await pod.jobs.findOne({ dedupe_key });
      const run_at = new Date(Date.now() + DELAY_MS);
      times.set(dedupe_key, run_at);
      const answer = await control.reschedule(target, dedupe_key, { run_at });
      answers.set(dedupe_key, answer);
      return answer === 'rescheduled';
    };
    await raceStarts(sized(50, 200), putOff);
    await settled();
    const runs = (await runsOf(...race.PLAIN)).filter(({ dedupe_key }) => answers.has(dedupe_key));
    expect(runs.map(({ dedupe_key }) => dedupe_key).sort()).toEqual([...answers.keys()].sort());
    // Without it a job starts at once: half of the delay tells the two apart, whatever the clocks of pods say.
    const wasPutOff = ({ dedupe_key, from }: race.Run): boolean =>
      from.getTime() > times.get(dedupe_key)!.getTime() - DELAY_MS / 2;
    const wrong = runs.filter((run) => wasPutOff(run) !== (answers.get(run.dedupe_key) === 'rescheduled'));
    expect(wrong).toEqual([]);
  },
  PATIENCE_MS,
);

it(
  'a dead job that several callers retry runs once for each that was told so',
  async () => {
    const retried = new Map<string, number>();
    const retry = async (n: number): Promise<void> => {
      const target = race.PLAIN[n % 2]!;
      const dedupe_key = `dead ${n}`;
      await enqueue(target, { refuse: true }, { dedupe_key });
      let count = 0;
      while (count < 4) {
        const answers = await Promise.all([1, 2].map(() => control.retry(target, dedupe_key)));
        count += answers.filter((answer) => answer === 'retried').length;
      }
      retried.set(dedupe_key, count);
    };
    await Promise.all(numbers(20).map(retry));
    await settled();
    const runs = await runsOf(...race.PLAIN);
    for (const [key, count] of retried) {
      expect([key, runs.filter(({ dedupe_key }) => dedupe_key === key)]).toMatchObject([key, { length: count + 1 }]);
    }
  },
  PATIENCE_MS,
);

it(
  'a job with start_before begins in time, or is told too late, and never both',
  async () => {
    const now = Date.now();
    // Those that come first in their key have the most time: somewhere in between it is over.
    const items = numbers(100).map((n) => ({
      target: race.TOLD[n % 2]!,
      payload: { hold_ms: 10 },
      key: `${n % 4}`,
      dedupe_key: `late ${n}`,
      start_before: new Date(now + (n < 4 ? 60_000 : 50 * (100 - n))),
    }));
    await pod.sideEffect.enqueueMany(items);
    await settled();
    const runs = new Map((await runsOf(...race.TOLD)).map((run) => [run.dedupe_key, run]));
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
  PATIENCE_MS,
);

it(
  'two targets that share a rate limit never have more starts than it allows',
  async () => {
    const { limit, window_ms } = race.TICKETS;
    const jobs = 2 * limit;
    await pod.sideEffect.enqueueMany(numbers(jobs).map((n) => ({ target: race.LIMITED[n % 2]!, payload: {} })));
    await settled();
    const starts = (await runsOf(...race.LIMITED)).map(({ began }) => began.getTime());
    expect(starts).toHaveLength(jobs);
    // A start may come three round trips and a second after its ticket, on a machine that may stall for some seconds.
    const window = window_ms - 5_000;
    const most = starts.map((from) => starts.filter((at) => at >= from && at < from + window).length);
    expect(Math.max(...most)).toBeLessThanOrEqual(limit);
  },
  PATIENCE_MS,
);

it(
  'after the last of many triggers one more run begins, which knows of it, and no two of a key at once',
  async () => {
    const customers = ['ada', 'bob', 'eve'];
    await ledger.customers.insertMany(customers.map((_id) => ({ _id, changes: 0 })));
    const changes = 30;
    await order(numbers(changes * customers.length).map((n) => ({ index: customers[n % customers.length]! })));
    await settled();
    for (const key of customers) {
      const runs = (await runsOf(race.INDEX)).filter((run) => run.key === key);
      const seen = runs.map(({ payload }) => payload.n!);
      expect(seen).toEqual([...new Set(seen)].sort((a, b) => a - b));
      expect(seen.at(-1)).toBe(changes);
      expect(seen.length).toBeLessThan(changes);
      expect(mostAtOnce(runs)).toBe(1);
    }
  },
  PATIENCE_MS,
);

it(
  'of triggers that find none waiting, each in a process of its own, one makes a job',
  async () => {
    const customers = numbers(10).map((n) => `new ${n}`);
    await order(customers.flatMap((later) => numbers(6).map(() => ({ later }))));
    await settled({ target: race.ORDER });
    expect(await pod.jobs.countDocuments({ target: race.INDEX })).toBe(customers.length);
    for (const key of customers) expect(await control.cancel(race.INDEX, key)).toBe('cancelled');
    expect(await pod.jobs.countDocuments({ target: race.INDEX })).toBe(0);
  },
  PATIENCE_MS,
);

it(
  'schedules that several processes set and remove get one job per slot, and none once they are gone',
  async () => {
    const slots = async (name: string) =>
      (await runsOf(race.SLOT))
        .filter(({ headers }) => headers['schedule'] === name)
        .map(({ headers }) => headers['slot']!);
    const names = ['a', 'b', 'c', 'd'];
    for (let n = 0; (await slots('a')).length < 5; n++) {
      // Two ways to say "every second": each change computes the next slot anew.
      const cron = n % 2 === 0 ? '* * * * * *' : '*/1 * * * * *';
      await order(names.flatMap((set) => numbers(3).map((i) => ({ set, cron, n: 3 * n + i }))));
      await settled({ target: race.ORDER });
    }
    const [witness, ...others] = names;
    await order(others.flatMap((remove) => numbers(3).map(() => ({ remove }))));
    await settled({ target: race.ORDER });
    const gone = new Date(Date.now() + 1_000).toISOString(); // the clocks of pods differ a little
    const after = async (name: string) => (await slots(name)).filter((slot) => slot > gone);
    await waitFor('the next slots', async () => (await after(witness!)).length > 1);
    for (const name of others) expect(await after(name)).toEqual([]);
    await order([{ remove: witness! }]);
    await settled();
    for (const name of names) {
      const all = await slots(name);
      expect(all).toHaveLength(new Set(all).size);
      expect(all.length).toBeGreaterThan(1);
    }
  },
  PATIENCE_MS,
);

it(
  'of each tenant no more jobs run than it has places, also while a pod is killed, and all of them run',
  async () => {
    const tenants = ['ada', 'bob', 'eve'];
    const jobs = 20 * tenants.length;
    // The first ones take longer: a pod is to die in the middle of one.
    const items = numbers(jobs).map((n) => ({
      target: race.TENANT,
      payload: { hold_ms: n < tenants.length ? 1_000 : 30 },
      key: tenants[n % tenants.length]!,
    }));
    await pod.sideEffect.enqueueMany(items);
    let victim: Child | undefined;
    await waitFor('one runs', async () => {
      const run = await ledger.runs.findOne({ target: race.TENANT, 'payload.hold_ms': 1_000 });
      return (victim = children.find(({ process }) => process.pid === run?.pod)) !== undefined;
    });
    const killed = new Date();
    await victim!.end('SIGKILL');
    await settled({}, () => forget(victim!)); // the server may still carry out its last claim
    const runs = await runsOf(race.TENANT);
    const ended = new Set(runs.filter((run) => run.to).map(({ dedupe_key }) => dedupe_key));
    expect(ended.size).toBe(jobs);
    for (const key of tenants) {
      expect(mostAtOnce(runs.filter((run) => run.key === key), () => killed)).toBe(race.TENANT_PLACES); // prettier-ignore
    }
  },
  PATIENCE_MS,
);

/** As if its leases had run out: nobody may take what it held before. */
async function forget({ process: { pid } }: Child): Promise<void> {
  const id = new RegExp(`:${pid}:`);
  const over = { $set: { lease_until: new Date(0) } };
  await pod.collections.partitions.updateMany({ owner: id }, over);
  await pod.jobs.updateMany({ status: 'RUNNING', claimed_by: id }, over);
}
