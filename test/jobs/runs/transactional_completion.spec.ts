/** Tests `ctx.complete` when the handler has done its work but the database is unavailable. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { markDatabaseFailure } from '../../../src/common/mark_database_errors.js';
import { CommitUnknownError } from '../../../src/common/errors.js';
import type { Job, JobContext } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';
const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

const noServer = (): Error => Object.assign(new Error('no server found'), { name: 'MongoServerSelectionError' });

type Transactions = Pick<TestPod['host'], 'inTransaction'>;
type InTransaction = Transactions['inTransaction'];

/**
 * Calls the `fault` callback before each transaction of the engine. If the callback returns an error, the transaction
 * fails with that error. With `after: true`, the transaction commits first and the error is thrown afterwards.
 */
function breakTransactions(
  { host: collections }: TestPod,
  fault: () => { error: Error; after?: boolean } | undefined,
): void {
  const original = collections.inTransaction;
  const broken: InTransaction = async (work) => {
    const failure = fault();
    if (failure && !failure.after) throw markDatabaseFailure(failure.error);
    const result = await original(work);
    if (failure) throw markDatabaseFailure(failure.error);
    return result;
  };
  Object.assign(collections, { inTransaction: broken });
}

interface Run {
  readonly pod: TestPod;
  readonly clock: FakeClock;
  /** Records each start of the handler and each error thrown by `ctx.complete`. */
  readonly seen: unknown[];
}

async function setUp(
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

/** Advances the clock through `count` retry delays of `ctx.complete`, one second each. */
async function advanceSeconds(clock: FakeClock, count: number): Promise<void> {
  for (let second = 0; second < count; second++) {
    await clock.waitForTimer(1_000);
    clock.advance(1_000);
  }
}

const findJobs = (pod: TestPod): Promise<unknown[]> => pod.jobs.find({}, { sort: { target: 1 } }).toArray();

describe.each(['fast', 'long'] as const)('on the %s lane', (lane) => {
  it('writes the results when the database recovers, without running the handler again', async () => {
    const { pod, clock, seen } = await setUp({ lane });
    let outage = 6;
    breakTransactions(pod, () => (outage-- > 0 ? { error: noServer() } : undefined));
    const drained = pod.drain();
    await advanceSeconds(clock, 6);
    await drained;
    expect(seen).toEqual(['delivered']);
    expect(await findJobs(pod)).toMatchObject([{ target: 'next:x', payload: 'result' }]);
    expect(pod.eventsOf('dead')).toEqual([]);
  });

  it('reruns an at-least-once job without using an attempt if it times out during the outage', async () => {
    const { pod, clock, seen } = await setUp({ lane, delivery_mode: 'at_least_once' });
    let outage = true;
    breakTransactions(pod, () => (outage ? { error: noServer() } : undefined));
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await advanceSeconds(clock, 15);
    await round;
    expect(await findJobs(pod)).toMatchObject([{ target: T, status: 'PENDING', attempts: 0, crashes: 0 }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
    outage = false;
    await pod.leases.heartbeat();
    await pod.drain();
    expect(seen.filter((each) => each === 'delivered')).toHaveLength(2);
    expect(await findJobs(pod)).toMatchObject([{ target: 'next:x' }]);
  });

  it('does not pause the target when the connection pool of the application is exhausted', async () => {
    const { pod, clock } = await setUp({ lane, delivery_mode: 'at_least_once' });
    const { inTransaction } = pod.host;
    let free = (): void => undefined;
    const full = new Promise<void>((resolve) => (free = resolve));
    Object.assign(pod.host, {
      inTransaction: async (work) => (await full, inTransaction(work)),
    } satisfies Transactions);
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await clock.waitForTimer(15_000);
    clock.advance(15_000);
    await round;
    free();
    expect(await findJobs(pod)).toMatchObject([{ target: T, status: 'PENDING', attempts: 0, crashes: 0 }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
  });

  it('marks an at-most-once job DEAD with an explanation if it times out during the outage', async () => {
    const { pod, clock, seen } = await setUp({ lane, delivery_mode: 'at_most_once' });
    breakTransactions(pod, () => ({ error: noServer() }));
    const round = lane === 'fast' ? pod.lane.runOnce() : pod.longLane.runOnce();
    await advanceSeconds(clock, 15);
    await round;
    const last_error = expect.stringContaining('reached ctx.complete, but the database did not confirm its writes');
    expect(await findJobs(pod)).toMatchObject([{ target: T, status: 'DEAD', attempts: 0, last_error }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
    expect(seen[0]).toBe('delivered');
  });
});

it.each([
  ['at_least_once', 'a failed attempt', { status: 'PENDING', attempts: 1 }],
  ['at_most_once', 'an unknown outcome', { status: 'DEAD', attempts: 0 }],
] as const)(
  '%s: treats connection resets of another service inside ctx.complete as %s after three tries',
  async (...args) => {
    const [delivery_mode, , left] = args;
    let tries = 0;
    const { pod, clock } = await setUp({ max_attempts: 2, delivery_mode }, () => {
      tries++;
      return Promise.reject(Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET', syscall: 'read' }));
    });
    const round = pod.lane.runOnce();
    await advanceSeconds(clock, 2);
    await round;
    expect(tries).toBe(3);
    expect(await findJobs(pod)).toMatchObject([{ target: T, ...left, last_error: 'read ECONNRESET' }]);
  },
);

it('does not repeat a commit whose response was lost, and throws its error to the handler', async () => {
  const { pod, clock, seen } = await setUp({});
  const error = new CommitUnknownError('nobody knows');
  let faults = 1;
  breakTransactions(pod, () => (faults-- > 0 ? { error, after: true } : undefined));
  const drained = pod.drain();
  await advanceSeconds(clock, 1);
  await drained;
  expect(seen).toEqual(['delivered', error]);
  expect(await findJobs(pod)).toMatchObject([{ target: 'next:x' }]);
});

it('releases later jobs of the key when a job completes before its retry was due', async () => {
  const { pod, seen } = await setUp({ max_attempts: 2 }, ({ attempts, version }) =>
    version === 1 && attempts === 0 ? Promise.reject(new Error('once more')) : Promise.resolve(),
  );
  await pod.sideEffect.enqueueMany([1, 2].map((version) => ({ target: T, payload: version, key: 'k', version })));
  await pod.drain();
  // Simulate the "Run now" admin action.
  await pod.jobs.updateOne({ version: 1 }, { $set: { next_run_at: pod.now() } });
  seen.length = 0;
  await pod.drain();
  expect(seen).toEqual(['delivered', 'delivered']);
});
