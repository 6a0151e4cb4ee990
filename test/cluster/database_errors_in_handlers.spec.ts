/**
 * A handler or hook may throw because the engine's own database returned an error. The engine must never count such a
 * run as a failed attempt, whatever the error's type or code.
 */
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { inTransaction, type Tx } from '../../src/common/transactions/transaction.js';
import { JobRejected } from '../../src/jobs/targets/target_errors.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { startReplicaSet, type ReplicaSet } from '../support/cluster/replica_set.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { realClock } from '../support/real_clock.js';

/** A MongoDB error code that neither the driver nor the engine lists as transient. */
const ATLAS_ERROR = 8000;

let set: ReplicaSet;
let db: TestDatabase;
let pod: TestPod;

beforeAll(async () => {
  set = await startReplicaSet({ size: 1 });
  db = new TestDatabase(set.uri());
});
afterEach(() => db.reset());
afterAll(() => set?.close());

const failNext = (command: string) =>
  set.members[0]!.failPoint('failCommand', { times: 1 }, { failCommands: [command], errorCode: ATLAS_ERROR });

/** Leaves the replica set without a primary for two seconds, which exceeds Mongoose's buffer timeout in these tests. */
async function losePrimary(): Promise<void> {
  const stepDown = set.members[0]!.command({ replSetStepDown: 2, secondaryCatchUpPeriodSecs: 0, force: true });
  await Promise.all([once(pod.connection, 'disconnected'), stepDown]);
}

const writeResult = ({ session }: Tx) => pod.connection.collection('results').insertOne({}, { session });
const countResults = () => pod.connection.collection('results').countDocuments();

/** Runs one long-lane job once. Returns its document, or null if the job was deleted. */
async function runJob(target: Partial<JobTargetOptions>) {
  const targets = [
    { name: 'cards:charge', lane: 'long', delivery_mode: 'at_most_once', ...target },
    { name: 'mail:send', handler: async () => undefined },
  ] as JobTargetOptions[];
  pod = await db.pod({}, targets, await realClock());
  Object.assign(pod.connection.config, { bufferTimeoutMS: 100 });
  await pod.sideEffect.enqueue('cards:charge', {});
  await pod.longLane.runOnce();
  return pod.jobs.findOne({ target: 'cards:charge' });
}

it.each([
  ['the transaction cannot start', losePrimary],
  ['the delete of the job fails', () => failNext('delete')],
  ['the commit fails', () => failNext('commitTransaction')],
])('ctx.complete retries when %s', async (_, fault) => {
  const remainingJob = await runJob({
    handler: async (_job, ctx) => {
      await fault();
      await ctx.complete(writeResult);
    },
  });
  expect(remainingJob).toBeNull();
  expect(await countResults()).toBe(1);
});

const TRANSACTION_FAULTS: [string, () => Promise<unknown>][] = [
  ['it throws during an election', () => losePrimary().then(() => Promise.reject(new Error('not saved')))],
  ['a failed enqueue', () => failNext('insert').then(() => pod.sideEffect.enqueue('mail:send', {}))],
];

function failingOnce(fault: () => Promise<unknown>): (tx: Tx) => Promise<void> {
  let calls = 0;
  return async (tx) => void (await (calls++ === 0 ? fault() : writeResult(tx)));
}

it.each(TRANSACTION_FAULTS)('the callback of ctx.complete runs again after %s', async (_, fault) => {
  expect(await runJob({ handler: (_job, ctx) => ctx.complete(failingOnce(fault)) })).toBeNull();
  expect(await countResults()).toBe(1);
});

it.each(TRANSACTION_FAULTS)('on_end runs again after %s', async (_, fault) => {
  const work = failingOnce(fault);
  const remainingJob = await runJob({
    handler: () => Promise.reject(new JobRejected('no')),
    on_end: (_job, _end, tx) => work(tx),
  });
  expect(remainingJob).toMatchObject({ status: 'DEAD' });
  expect(pod.eventsOf('on_end_failed')).toEqual([]);
  expect(await countResults()).toBe(1);
});

const enqueue = () => pod.sideEffect.enqueue('mail:send', {});
const wrap = (cause: unknown) => Promise.reject(new Error('no receipt', { cause }));

it.each([
  ['at_most_once', 'DEAD', 'fails', () => failNext('insert').then(enqueue)],
  [
    'at_most_once',
    'DEAD',
    'cannot start a transaction',
    () => losePrimary().then(() => inTransaction(pod.connection, enqueue)),
  ],
  ['at_least_once', 'PENDING', 'fails with a wrapped error', () => failNext('insert').then(enqueue).catch(wrap)],
] as const)('%s: the job is %s and uses no attempt when its enqueue %s', async (delivery_mode, status, _, work) => {
  const remainingJob = await runJob({ delivery_mode, handler: async () => void (await work()) });
  expect(remainingJob).toMatchObject({
    status,
    attempts: 0,
    last_error: expect.stringMatching(/failCommand|buffering/),
  });
  expect(pod.eventsOf('target_paused')).toEqual([]);
});

it('counts an invalid enqueue as a failure of the handler', async () => {
  const remainingJob = await runJob({ handler: async () => void (await pod.sideEffect.enqueue('no:such_target', {})) });
  expect(remainingJob).toMatchObject({ status: 'PENDING', attempts: 1 });
});
