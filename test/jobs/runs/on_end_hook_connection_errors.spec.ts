/**
 * Tests connection errors in the `on_end` hook. Either the database connection breaks during a command, or the hook
 * calls another service and gets an identical error from that call.
 */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { once } from 'node:events';
import http from 'node:http';
import net from 'node:net';
import { CLOCK } from '../../../src/common/ports/clock.js';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { JobLane } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import type { FakeClock } from '../../support/fake_clock.js';
import { LostCommands } from '../../support/simulate_lost_commands.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'test:work';
const LANES = ['fast', 'long'] as const;

function conflict(): Error {
  const error = new mongoose.mongo.MongoServerError({ message: 'simulated conflict', code: 112 });
  error.addErrorLabel('TransientTransactionError');
  return error;
}

describe('on_end with connection errors', () => {
  const db = new TestDatabase();
  let commands: LostCommands;
  let calls: number;
  beforeEach(() => {
    commands = new LostCommands();
    calls = 0;
  });
  afterEach(async () => {
    commands.stop();
    await db.reset();
  });
  afterAll(() => db.drop());

  /**
   * Starts a pod with one job that will become DEAD. The `on_end` hook inserts a document, then calls `afterInsert`.
   */
  async function startWithHook(lane: JobLane, afterInsert: (pod: TestPod) => Promise<unknown> = async () => undefined) {
    const target: JobTargetOptions = {
      name: T,
      lane,
      handler: () => Promise.reject(new JobRejected('never')),
      on_end: async (job, _, { session }) => {
        calls++;
        await pod.connection.collection('hook_calls').insertOne({ job: job.id }, { session });
        await afterInsert(pod);
      },
    };
    const pod: TestPod = await db.pod({ partitions: 1, command_timeout_ms: 3_000 }, [target]);
    await pod.connection.createCollection('hook_calls').catch(() => undefined);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue(T, 1);
    return pod;
  }

  const countHookWrites = (pod: TestPod): Promise<number> => pod.connection.collection('hook_calls').countDocuments();

  /**
   * Runs all due jobs, three times. Ignores errors, as the pod's background loops do. If the pod fails to store a job's
   * result, this function advances the fake clock so that the pod tries again.
   */
  async function runRounds(pod: TestPod): Promise<void> {
    const clock = pod.module.get<FakeClock>(CLOCK);
    for (let round = 0; round < 3; round++) {
      const run = { over: false };
      const drained = pod
        .drain()
        .catch(() => undefined)
        .finally(() => (run.over = true));
      await waitFor('the lanes are drained', () => {
        if (pod.eventsOf('outcome_kept').length > 0) clock.advance(100);
        return run.over;
      });
      await drained;
    }
  }

  async function expectHookCommitted(pod: TestPod): Promise<void> {
    expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(await countHookWrites(pod)).toBe(1);
    expect(pod.eventsOf('on_end_failed')).toEqual([]);
    expect(pod.eventsOf('dead')).toHaveLength(1);
  }

  it.each([
    ['fast', 'gets a connection reset', 'reset'],
    ['long', 'gets a connection reset', 'reset'],
    ['fast', 'gets no response', 'silent'],
    ['long', 'gets no response', 'silent'],
  ] as const)('in the %s lane, calls the hook again if the commit %s', async (lane, _, how) => {
    const pod = await startWithHook(lane);
    const lost = commands.loseNext('commitTransaction', how).intercepted.then(() => db.abortIdleTransactions());
    await runRounds(pod);
    await lost;
    await expectHookCommitted(pod);
    expect(calls).toBe(2);
  });

  it.each(LANES)('in the %s lane, calls the hook again if its own write gets a connection reset', async (lane) => {
    const pod = await startWithHook(lane);
    const lost = commands.loseNext('insert', 'reset', 'hook_calls').intercepted.then(() => db.abortIdleTransactions());
    await runRounds(pod);
    await lost;
    await expectHookCommitted(pod);
    expect(calls).toBe(2);
  });

  it('calls the hook again if it swallows a write conflict', async () => {
    const pod = await startWithHook('long', async ({ connection }) => {
      if (calls === 1) await inTransaction(connection, () => Promise.reject(conflict())).catch(() => undefined);
    });
    await runRounds(pod);
    await expectHookCommitted(pod);
    expect(calls).toBe(2);
  });

  describe('when the hook calls a service that resets connections', () => {
    let service: net.Server;
    beforeEach(async () => {
      service = net
        .createServer((socket) => socket.once('data', () => socket.resetAndDestroy()))
        .listen(0, '127.0.0.1');
      await once(service, 'listening');
    });
    afterEach(() => void service.close());

    /** Calls the HTTP service. Rejects with `read ECONNRESET`, just like a broken database connection. */
    const call = (): Promise<unknown> =>
      once(http.get({ host: '127.0.0.1', port: (service.address() as net.AddressInfo).port }), 'response');

    it.each<[how: string, hook: (pod: TestPod) => Promise<unknown>]>([
      ['throws the error', call],
      ['swallows the error inside its transaction', ({ connection }) => inTransaction(connection, call).catch(() => 0)],
    ])('marks the job DEAD after 20 calls if the hook %s', async (_, hook) => {
      const pod = await startWithHook('long', hook);
      await runRounds(pod);
      expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
      expect(await countHookWrites(pod)).toBe(0);
      expect(pod.eventsOf('on_end_failed')).toMatchObject([{ error: { code: 'ECONNRESET', syscall: 'read' } }]);
      expect(calls).toBe(20);
    });
  });
});
