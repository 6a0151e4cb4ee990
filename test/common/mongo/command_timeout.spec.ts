/**
 * Tests commands that the MongoDB driver leaves pending forever (docs/decisions/database-failures.md). Each caller must
 * time out, treat the command as if its reply was lost, and continue.
 */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection, type mongo } from 'mongoose';
import { engineDatabase } from '../../../src/common/mongo/engine_database.js';
import { CommitUnknownError, inTransaction, NoAnswerError } from '../../../src/index.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { LostCommands } from '../../support/simulate_lost_commands.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';
/** The command timeout, in real time. It is long enough that only a command that never gets a reply times out. */
const TIMEOUT_MS = 3_000;

describe('a command that gets no reply', () => {
  const db = new TestDatabase();
  let lost: LostCommands;
  let sent: unknown[];
  beforeEach(() => {
    lost = new LostCommands();
    sent = [];
  });
  afterEach(async () => {
    lost.stop();
    await db.reset();
  });
  afterAll(() => db.drop());

  async function startPod(options: Partial<JobTargetOptions> = {}): Promise<TestPod> {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => void sent.push(payload);
    const target: JobTargetOptions = { name: T, lane: 'fast', delivery_mode: 'at_most_once', handler, ...options };
    const pod = await db.pod({ partitions: 1, command_timeout_ms: TIMEOUT_MS }, [target]);
    await pod.leases.heartbeat();
    return pod;
  }

  const failures = (pod: TestPod): unknown[] => pod.eventsOf('round_failed').map(({ error }) => error);

  it.each([
    ['the query for due keys', 'find', 'order_key'],
    ['the in-flight marker write', 'update', 'inflight'],
  ])('fails the fast-lane round if %s is lost, then sends the job once', async (_, command, field) => {
    const pod = await startPod();
    await pod.sideEffect.enqueue(T, 1, { key: 'k' });
    const { intercepted: met } = lost.loseNext(command, 'silent', field);
    await pod.lane.runOnce();
    await met;
    expect(failures(pod)).toEqual([expect.any(NoAnswerError)]);
    expect(sent).toEqual([]);
    await pod.drain();
    expect(sent).toEqual([1]);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('retries a lost fast-lane outcome write without sending the job again', async () => {
    const pod = await startPod();
    await pod.sideEffect.enqueue(T, 1);
    const { intercepted: met } = lost.loseNext('delete', 'silent', 'jobs');
    await pod.lane.runOnce();
    await met;
    expect(pod.eventsOf('outcome_kept')).toMatchObject([{ error: expect.any(NoAnswerError) as unknown }]);
    await pod.drain();
    expect(sent).toEqual([1]);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('retries a lost long-lane claim in the next round', async () => {
    const pod = await startPod({ lane: 'long' });
    await pod.sideEffect.enqueue(T, 1);
    const { intercepted: met } = lost.loseNext('update', 'silent', 'claim_token');
    await expect(pod.longLane.runOnce()).rejects.toThrow(NoAnswerError);
    await met;
    await pod.drain();
    expect(sent).toEqual([1]);
  });

  it('rejects a lost enqueue and rolls back its transaction', async () => {
    const pod = await startPod();
    const { intercepted: met } = lost.loseNext('insert', 'silent', 'jobs');
    const business = inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue(T, 1, {}, tx));
    await expect(business).rejects.toThrow(NoAnswerError);
    await met;
    expect(await pod.jobs.countDocuments()).toBe(0);
    await inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue(T, 2, {}, tx));
    expect(await pod.jobs.countDocuments()).toBe(1);
  });

  it('throws CommitUnknownError for a lost commit of an engine transaction', async () => {
    const pod = await startPod();
    const { intercepted: met } = lost.loseNext('commitTransaction');
    const { inTransaction: ownTransaction, counters } = pod.host;
    const work = ownTransaction(({ session }) => counters.insertOne({ _id: 'c', seq: 1 }, { session }));
    await expect(work).rejects.toThrow(CommitUnknownError);
    await met;
  });

  it('times out on a cursor built with chained calls', async () => {
    const pod = await startPod();
    const { intercepted: met } = lost.loseNext('find', 'silent', 'job_targets');
    const docs = pod.collections.targets.find().sort({ _id: 1 }).limit(5);
    await expect(docs.toArray()).rejects.toThrow(`job_targets.find.toArray: timed out after ${TIMEOUT_MS} ms`);
    await met;
  });

  it('times out when reading the database time', async () => {
    const pod = await startPod();
    const { intercepted: met } = lost.loseNext('hello', 'silent', 'admin');
    await expect(pod.collections.databaseTime()).rejects.toThrow(NoAnswerError);
    await met;
  });

  describe('after the timeout', () => {
    const opened: Connection[] = [];
    afterEach(async () => {
      for (const connection of opened.splice(0)) await connection.close(true);
    });

    async function open(maxPoolSize: number): Promise<{ connection: Connection; docs: mongo.Collection }> {
      const connection = await mongoose.createConnection(db.uri, { dbName: db.name, maxPoolSize }).asPromise();
      opened.push(connection);
      await connection.createCollection('rows').catch(() => undefined);
      const { collection } = await engineDatabase(connection, 500);
      return { connection, docs: collection('rows') };
    }

    it.each(['find', 'update', 'insert', 'delete', 'findAndModify', 'aggregate'])(
      'releases its connection (%s)',
      async (command) => {
        const { connection, docs } = await open(1);
        const operations: Record<string, () => Promise<unknown>> = {
          find: () => docs.find().toArray(),
          update: () => docs.bulkWrite([{ updateOne: { filter: { a: 1 }, update: { $set: { b: 1 } } } }]),
          insert: () => docs.insertMany([{ a: 1 }]),
          delete: () => docs.deleteMany({ a: 1 }),
          findAndModify: () => docs.findOneAndUpdate({ a: 1 }, { $set: { b: 1 } }),
          aggregate: () => docs.countDocuments(),
        };
        const { intercepted: met } = lost.loseNext(command, 'silent', 'rows');
        await expect(operations[command]!()).rejects.toThrow(NoAnswerError);
        await met;
        await connection.db!.collection('rows').findOne(); // hangs if the only connection was not released
      },
    );

    it('is not sent later, when it would run outside of its aborted transaction', async () => {
      const { connection, docs } = await open(1);
      const { intercepted: met, release } = lost.loseNext('find', 'hold', 'others');
      const first = connection.db!.collection('others').findOne();
      await met;
      const session = await connection.startSession();
      session.startTransaction();
      await expect(docs.insertOne({ a: 1 }, { session })).rejects.toThrow(NoAnswerError);
      await session.abortTransaction();
      release();
      await first;
      expect(await connection.db!.collection('rows').countDocuments()).toBe(0);
      await session.endSession();
    });
  });
});
