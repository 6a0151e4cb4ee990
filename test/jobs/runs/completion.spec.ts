/** `ctx.complete` while the database is away: the handler has done its work, and only the engine's write is missing. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { markDatabaseFailure } from '../../../src/common/error_origin.js';
import { CommitUnknownError } from '../../../src/common/errors.js';
import type { Job, JobContext } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/pod.js';

const T = 'test:send';
const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

const noServer = (): Error => Object.assign(new Error('no server found'), { name: 'MongoServerSelectionError' });

type Transactions = Pick<TestPod['host'], 'inTransaction'>;
type InTransaction = Transactions['inTransaction'];

/** Each transaction of the engine fails while `fault` gives it an error, `before` or after it was carried out. */
function breakTransactions(
  { host: collections }: TestPod,
  fault: () => { error: Error; after?: boolean } | undefined,
): void {
  const own = collections.inTransaction;
  const broken: InTransaction = async (work) => {
    const meets = fault();
    if (meets && !meets.after) throw markDatabaseFailure(meets.error);
    const result = await own(work);
    if (meets) throw markDatabaseFailure(meets.error);
    return result;
  };
  Object.assign(collections, { inTransaction: broken });
}

interface Run {
  readonly pod: TestPod;
  readonly clock: FakeClock;
  /** The handler's starts, and what `ctx.complete` threw to it. */
  readonly seen: unknown[];
}

async function delivering(
  target: Partial<JobTargetOptions>,
  work: (job: Job) => Promise<unknown> = () => Promise.resolve(),
): Promise<Run> {
  const clock = new FakeClock();
  const seen: unknown[] = [];
  const handler = async (job: Job, context: JobContext): Promise<void> => {
    seen.push('delivered');
    await context
      .complete(async (tx) => {
        await pod.sideEffect.enqueue('next:x', 'result', { delay_ms: 3_600_000 }, tx);
        await work(job);
      })
      .catch((error: unknown) => {
        seen.push(error);
        throw error;
      });
  };
  const options = {
    name: T,
    lane: 'fast',
    max_attempts: 1,
    timeout_ms: 15_000,
    handler,
    ...target,
  } as JobTargetOptions;
  const next: JobTargetOptions = { name: 'next:x', lane: 'fast', handler: () => Promise.resolve() };
  const pod: TestPod = await database.pod({ partitions: 1, hints: 'off' }, [options, next], clock);
  await pod.leases.heartbeat();
  await pod.sideEffect.enqueue(T, 1);
  return { pod, clock, seen };
}

/** Lets the clock run second by second, as long as `ctx.complete` waits. */
async function seconds(clock: FakeClock, count: number): Promise<void> {
  for (let second = 0; second < count; second++) {
    await clock.armed(1_000);
    clock.advance(1_000);
  }
}

const rows = (pod: TestPod): Promise<unknown[]> => pod.jobs.find({}, { sort: { target: 1 } }).toArray();

describe.each(['fast', 'long'] as const)('on the %s lane', (lane) => {
  it('writes the results when the database is back: the handler does not run again', async () => {
    const { pod, clock, seen } = await delivering({ lane });
    let away = 6;
    breakTransactions(pod, () => (away-- > 0 ? { error: noServer() } : undefined));
    const drained = pod.drain();
    await seconds(clock, 6);
    await drained;
    expect(seen).toEqual(['delivered']);
    expect(await rows(pod)).toMatchObject([{ target: 'next:x', payload: 'result' }]);
    expect(pod.eventsOf('dead')).toEqual([]);
  });

  it('at least once: a run whose time is up before that is repeated at no charge', async () => {
    const { pod, clock, seen } = await delivering({ lane, delivery_mode: 'at_least_once' });
    let away = true;
    breakTransactions(pod, () => (away ? { error: noServer() } : undefined));
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await seconds(clock, 15);
    await round;
    expect(await rows(pod)).toMatchObject([{ target: T, status: 'PENDING', attempts: 0, crashes: 0 }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
    away = false;
    await pod.leases.heartbeat();
    await pod.drain();
    expect(seen.filter((each) => each === 'delivered')).toHaveLength(2);
    expect(await rows(pod)).toMatchObject([{ target: 'next:x' }]);
  });

  it("does not count as the target's silence that the host has no free connection", async () => {
    const { pod, clock } = await delivering({ lane, delivery_mode: 'at_least_once' });
    const { inTransaction } = pod.host;
    let free = (): void => undefined;
    const full = new Promise<void>((resolve) => (free = resolve));
    Object.assign(pod.host, {
      inTransaction: async (work) => (await full, inTransaction(work)),
    } satisfies Transactions);
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await clock.armed(15_000);
    clock.advance(15_000);
    await round;
    free();
    expect(await rows(pod)).toMatchObject([{ target: T, status: 'PENDING', attempts: 0, crashes: 0 }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
  });

  it('at most once: such a run leaves its row to a person, and says why', async () => {
    const { pod, clock, seen } = await delivering({ lane, delivery_mode: 'at_most_once' });
    breakTransactions(pod, () => ({ error: noServer() }));
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await seconds(clock, 15);
    await round;
    const last_error = expect.stringContaining('no answer from the database when ctx.complete wrote the results');
    expect(await rows(pod)).toMatchObject([{ target: T, status: 'DEAD', attempts: 0, last_error }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
    expect(seen[0]).toBe('delivered');
  });
});

it.each([
  ['at_least_once', 'an answered failure', { status: 'PENDING', attempts: 1 }],
  ['at_most_once', 'an unknown end', { status: 'DEAD', attempts: 0 }],
] as const)(
  '%s: a service that breaks its connections inside of ctx.complete is %s after three tries',
  async (...given) => {
    const [delivery_mode, , left] = given;
    let tries = 0;
    const { pod, clock } = await delivering({ max_attempts: 2, delivery_mode }, () => {
      tries++;
      return Promise.reject(Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET', syscall: 'read' }));
    });
    const round = pod.lane.runOnce();
    await seconds(clock, 2);
    await round;
    expect(tries).toBe(3);
    expect(await rows(pod)).toMatchObject([{ target: T, ...left, last_error: 'read ECONNRESET' }]);
  },
);

it('a commit whose answer was lost is not made twice, and the handler gets its error', async () => {
  const { pod, clock, seen } = await delivering({});
  const error = new CommitUnknownError('nobody knows');
  let faults = 1;
  breakTransactions(pod, () => (faults-- > 0 ? { error, after: true } : undefined));
  const drained = pod.drain();
  await seconds(clock, 1);
  await drained;
  expect(seen).toEqual(['delivered', error]);
  expect(await rows(pod)).toMatchObject([{ target: 'next:x' }]);
});

it('a job that ends itself before its retry was due lets those behind it run at once', async () => {
  const { pod, seen } = await delivering({ max_attempts: 2 }, ({ attempts, version }) =>
    version === 1 && attempts === 0 ? Promise.reject(new Error('once more')) : Promise.resolve(),
  );
  await pod.sideEffect.enqueueMany([1, 2].map((version) => ({ target: T, payload: version, key: 'k', version })));
  await pod.drain();
  await pod.jobs.updateOne({ version: 1 }, { $set: { next_run_at: pod.now() } }); // an admin: "run now"
  seen.length = 0;
  await pod.drain();
  expect(seen).toEqual(['delivered', 'delivered']);
});
