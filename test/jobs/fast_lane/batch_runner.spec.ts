/**
 * Edge cases of running fast-lane batches: paused targets, released partitions, failed writes and concurrent cancels.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { JobChangeCoordinator } from '../../../src/jobs/admission/block_jobs_being_updated.js';
import { deleteJobInStatus } from '../../../src/jobs/store/admin_job_actions.store.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TargetOutcomeUnknown, TargetUnreachable } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';
import { stubCursor } from '../../support/driver_stubs.js';

const T = 'test:send';
const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

async function startOwner(
  target: Partial<JobTargetOptions>,
  clock = new FakeClock(),
  options: JobsModuleOptions = {},
): Promise<TestPod> {
  const named = { name: T, lane: 'fast', ...target } as JobTargetOptions;
  const pod = await db.pod({ partitions: 1, hints: 'off', ...options }, [named], clock);
  await pod.leases.heartbeat();
  return pod;
}

/** Makes the next bulk write to `jobs` fail before it reaches the database. */
function failNextBulkWrite(pod: TestPod): void {
  const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
  pod.jobs.bulkWrite = () => {
    pod.jobs.bulkWrite = bulkWrite;
    return Promise.reject(new Error('the database is gone'));
  };
}

describe('a failed outcome write', () => {
  it('is retried while the target is paused', async () => {
    const pod = await startOwner({ handler: () => Promise.reject(new TargetUnreachable('connection refused')) });
    await pod.sideEffect.enqueue(T, 1);
    failNextBulkWrite(pod);
    await pod.lane.runOnce();
    expect(pod.eventsOf('outcome_kept')).toHaveLength(1);
    expect(pod.eventsOf('target_paused')).toHaveLength(1);
    await pod.lane.runOnce();
    const [partition] = await pod.collections.partitions.find({}).toArray();
    expect((await pod.jobs.findOne({}))!.outcome_token).toBe(partition!.inflight[0]!.token);
  });

  it('is retried by the background loop while the target is paused', async () => {
    const clock = new FakeClock();
    const handler = (): Promise<void> => Promise.reject(new TargetUnreachable('connection refused'));
    const pod = await startOwner({ handler }, clock);
    await pod.sideEffect.enqueue(T, 1);
    failNextBulkWrite(pod);
    await pod.lane.runOnce();
    const written = new Promise<void>((resolve) => {
      const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
      pod.jobs.bulkWrite = async (...args) => {
        const result = await bulkWrite(...args);
        resolve();
        return result;
      };
    });
    pod.lane.start();
    await written;
    const [partition] = await pod.collections.partitions.find({}).toArray();
    expect((await pod.jobs.findOne({}))!.outcome_token).toBe(partition!.inflight[0]!.token);
  });
});

describe('a shutdown with unwritten outcomes', () => {
  /** Runs two jobs in different partitions. Writing their outcomes fails until the test calls the returned `heal`. */
  async function startWithUnwrittenOutcomes(): Promise<{ pod: TestPod; heal: () => void }> {
    const pod = await startOwner({ handler: () => Promise.resolve() }, new FakeClock(), { partitions: 3 });
    const keys = [0, 1].map((partition) => Array.from('abcdefghij').find((key) => partitionOf(key, 3) === partition)!);
    await pod.sideEffect.enqueueMany(keys.map((key) => ({ target: T, payload: key, key })));
    const deleteMany = pod.jobs.deleteMany.bind(pod.jobs);
    pod.jobs.deleteMany = () => Promise.reject(new Error('the database is gone'));
    await pod.lane.runOnce();
    expect(pod.eventsOf('outcome_kept')).toHaveLength(2);
    return { pod, heal: () => (pod.jobs.deleteMany = deleteMany) };
  }

  /** Makes the next `deleteMany` or `find` on `jobs` hang until the test calls the returned `respond`. */
  function hangNext(pod: TestPod, name: 'deleteMany' | 'find'): { called: Promise<void>; respond: () => void } {
    const command = pod.jobs[name].bind(pod.jobs) as (...sent: unknown[]) => unknown;
    let [onCall, respond] = [(): void => undefined, (): void => undefined];
    const called = new Promise<void>((resolve) => (onCall = resolve));
    const responded = new Promise<void>((resolve) => (respond = resolve));
    const hanging = (...sent: unknown[]): unknown => {
      Object.assign(pod.jobs, { [name]: command });
      onCall();
      if (name === 'find') return stubCursor(() => responded.then(() => []));
      return responded.then(() => command(...sent));
    };
    Object.assign(pod.jobs, { [name]: hanging });
    return { called, respond };
  }

  it('writes them while a poll hangs', async () => {
    const { pod, heal } = await startWithUnwrittenOutcomes();
    const { called, respond } = hangNext(pod, 'find');
    pod.lane.start();
    await called;
    heal();
    const stopped = pod.lane.stop(1_000);
    try {
      await waitFor('both jobs to be deleted', async () => (await pod.jobs.countDocuments()) === 0);
    } finally {
      respond();
    }
    expect(await stopped).toBe(true);
  });

  it('writes the others while one outcome write hangs', async () => {
    const { pod, heal } = await startWithUnwrittenOutcomes();
    heal();
    const { respond } = hangNext(pod, 'deleteMany');
    const stopped = pod.lane.stop(1_000);
    try {
      await waitFor('the other job to be deleted', async () => (await pod.jobs.countDocuments()) === 1);
    } finally {
      respond();
    }
    expect(await stopped).toBe(true);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});

describe('a partition that is being released', () => {
  it('is no longer read', async () => {
    const pod = await startOwner({ handler: () => Promise.resolve() });
    await pod.sideEffect.enqueue(T, 1);
    const [owned] = pod.leases.readable();
    pod.lane.hint(T, owned!.partition);
    owned!.releasing = true;
    expect(await pod.commandsOf(() => pod.lane.runOnce())).not.toContain('find');
  });

  it('is released when its last batch ends, without waiting for a heartbeat', async () => {
    const pod = await startOwner({
      handler: async () => {
        pod.leases.readable()[0]!.releasing = true;
      },
    });
    await pod.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload, key: `k${payload}` })));
    await pod.lane.runOnce();
    expect(await pod.jobs.countDocuments()).toBe(1);
    expect(await pod.collections.partitions.findOne({})).toMatchObject({ owner: null });
  });
});

describe('jobs blocked by a delayed job that an admin cancels', () => {
  const MONTH = 30 * 24 * 3_600_000;

  /**
   * Starts a pod and enqueues two jobs with the same ordering key. The first job is delayed by a month. The second job
   * is due, but is blocked by the first.
   */
  async function startWithBlockedJob(): Promise<{ pod: TestPod; ran: number[] }> {
    const ran: number[] = [];
    const pod = await startOwner({ handler: async (job: Job) => void ran.push(job.version) });
    await pod.sideEffect.enqueue(T, 1, { key: 'k', version: 1, delay_ms: MONTH });
    await pod.sideEffect.enqueue(T, 2, { key: 'k', version: 2 });
    return { pod, ran };
  }

  /** Cancels the first job as the admin API does. `beforeRemoval` runs once, after the transaction has read the job. */
  async function cancelHead(pod: TestPod, beforeRemoval = (): Promise<unknown> => Promise.resolve()): Promise<void> {
    let once: typeof beforeRemoval | undefined = beforeRemoval;
    const head = (await pod.jobs.findOne({ version: 1 }))!;
    await inTransaction(pod.connection, async (tx) => {
      const seen = (await pod.host.jobs.findOne({ _id: head._id }, { session: tx.session }))!;
      await once?.().finally(() => (once = undefined));
      expect(await pod.module.get(JobChangeCoordinator).take(tx, seen)).toBe('taken');
      await deleteJobInStatus(tx.session, pod.host, head, 'PENDING');
    });
  }

  it('run if the cancel commits after they are read but before they are postponed', async () => {
    const { pod, ran } = await startWithBlockedJob();
    const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
    pod.jobs.bulkWrite = async (...args) => {
      pod.jobs.bulkWrite = bulkWrite;
      await cancelHead(pod);
      return bulkWrite(...args);
    };
    await pod.drain();
    expect(ran).toEqual([2]);
  });

  it('run if they are postponed while the cancel transaction is open', async () => {
    const { pod, ran } = await startWithBlockedJob();
    await cancelHead(pod, () => pod.lane.runOnce());
    await pod.drain();
    expect(ran).toEqual([2]);
  });

  it('run even if they have failed before', async () => {
    const { pod, ran } = await startWithBlockedJob();
    await pod.jobs.updateOne({ version: 2 }, { $set: { attempts: 1 } });
    await pod.drain();
    expect(ran).toEqual([]);
    await cancelHead(pod);
    await pod.drain();
    expect(ran).toEqual([2]);
  });

  it('run after an earlier dead job that was retried', async () => {
    const clock = new FakeClock();
    const ran: unknown[] = [];
    const pod = await startOwner({ handler: async (job: Job) => void ran.push(job.payload) }, clock);
    const control = pod.module.get(JobControl);
    await pod.sideEffect.enqueue(T, 'first', { key: 'k', dedupe_key: 'first' });
    await pod.jobs.updateOne({}, { $set: { status: 'DEAD' } });
    await pod.sideEffect.enqueue(T, 'second', { key: 'k', dedupe_key: 'second', delay_ms: 60_000 });
    await pod.sideEffect.enqueue(T, 'third', { key: 'k' });
    await pod.drain();
    expect(ran).toEqual([]);
    await control.retry(T, 'first');
    expect(await control.cancel(T, 'second')).toBe('cancelled');
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual(['first', 'third']);
  });

  it('stay postponed until the delayed job is cancelled', async () => {
    const { pod, ran } = await startWithBlockedJob();
    await pod.drain();
    expect(ran).toEqual([]);
    const [head, follower] = await pod.jobs.find({}, { sort: { version: 1 } }).toArray();
    expect(follower!.next_run_at).toEqual(head!.next_run_at);
  });
});

describe('page reads', () => {
  it('reach later keys when the server truncates a response by size', async () => {
    const ran: (string | undefined)[] = [];
    const mib = (count: number): string => 'x'.repeat(count * 1024 * 1024);
    const pod = await startOwner({ handler: async (job: Job) => void ran.push(job.key) }, new FakeClock(), {
      max_payload_bytes: 15 * 1024 * 1024,
      fast_lane: { batch_bytes: 8 * 1024 * 1024 },
    });
    await pod.sideEffect.enqueue(T, mib(2), { key: 'a', version: 1, delay_ms: 7 * 24 * 3_600_000 });
    await pod.sideEffect.enqueue(T, mib(14.9), { key: 'a', version: 2 });
    await pod.sideEffect.enqueue(T, 'b', { key: 'b' });
    await pod.drain();
    expect(ran).toEqual(['b']);
  });

  it('postpone the blocked jobs of a key even beyond the end of the page', async () => {
    const pod = await startOwner({ handler: () => Promise.resolve() }, new FakeClock(), {
      fast_lane: { batch_size: 2 },
    });
    const delay_ms = 60_000;
    await pod.sideEffect.enqueue(T, 1, { key: 'a', version: 1, delay_ms });
    await pod.sideEffect.enqueue(T, 2, { key: 'a', version: 2, delay_ms });
    await pod.sideEffect.enqueueMany([3, 4].map((version) => ({ target: T, payload: version, key: 'a', version })));
    await pod.drain();
    expect(await pod.jobs.countDocuments({ next_run_at: { $lte: pod.now() } })).toBe(0);
  });
});

describe('a fast-lane round', () => {
  it('rereads a page that is older than page_max_age_ms', async () => {
    const clock = new FakeClock();
    let ran = 0;
    const handler = async (): Promise<void> => {
      ran++;
      clock.advance(2_001);
    };
    const pod = await startOwner({ handler }, clock);
    await pod.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload, key: `k${payload}` })));
    await pod.lane.runOnce();
    expect(ran).toBe(1);
    await pod.lane.runOnce();
    expect(ran).toBe(2);
  });

  it('does not postpone an earlier version that is enqueued concurrently', async () => {
    const ran: number[] = [];
    const pod = await startOwner({ handler: async (job: Job) => void ran.push(job.version) });
    await pod.sideEffect.enqueue(T, 1, { key: 'k', version: 1, delay_ms: 60_000 });
    await pod.sideEffect.enqueue(T, 2, { key: 'k', version: 2 });
    const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
    pod.jobs.bulkWrite = async (...args) => {
      pod.jobs.bulkWrite = bulkWrite;
      await pod.sideEffect.enqueue(T, 0, { key: 'k', version: 0 });
      return bulkWrite(...args);
    };
    await pod.drain();
    expect(ran).toEqual([0]);
  });

  it('does not postpone an earlier dead job that is retried concurrently', async () => {
    const ran: unknown[] = [];
    const pod = await startOwner({ handler: async (job: Job) => void ran.push(job.payload) });
    await pod.sideEffect.enqueue(T, 'first', { key: 'k' });
    await pod.jobs.updateOne({}, { $set: { status: 'DEAD' } });
    await pod.sideEffect.enqueue(T, 'second', { key: 'k', delay_ms: 60_000 });
    await pod.sideEffect.enqueue(T, 'third', { key: 'k' });
    const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
    pod.jobs.bulkWrite = async (...args) => {
      pod.jobs.bulkWrite = bulkWrite;
      await pod.jobs.updateOne({ status: 'DEAD' }, { $set: { status: 'PENDING' } });
      return bulkWrite(...args);
    };
    await pod.drain();
    expect(ran).toEqual(['first']);
  });

  it('probes with a different job, then counts an attempt for the one job that keeps failing', async () => {
    const clock = new FakeClock();
    const ran: unknown[] = [];
    const handler = async ({ payload }: Job): Promise<void> => {
      ran.push(payload);
      if (payload === 'bad') throw new TargetOutcomeUnknown('no answer');
    };
    const pod = await startOwner({ handler, delivery_mode: 'at_least_once', max_in_flight: 1 }, clock);
    await pod.sideEffect.enqueue(T, 'bad', { key: 'a' });
    await pod.sideEffect.enqueue(T, 'good', { key: 'b' });
    await pod.lane.runOnce();
    expect(ran).toEqual(['bad']);
    for (let step = 0; step < 3; step++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    await pod.lane.runOnce();
    expect(ran).toEqual(['bad', 'good']);
    await pod.drain();
    expect(ran).toEqual(['bad', 'good', 'bad']);
    expect(await pod.jobs.find({}).toArray()).toMatchObject([{ payload: 'bad', attempts: 1, status: 'PENDING' }]);
    expect(pod.eventsOf('target_paused')).toHaveLength(1);
  });
});
