// The `enqueue` benchmark measures how much time enqueueing adds to an application's transaction. The baseline runs the
// same transaction with a plain insert into the same indexed collection. The benchmark varies the number of concurrent
// callers (1 or 16), the number of jobs per transaction (1 or 20), and whether the jobs have a `dedupe_key`.
import { mongo, type Connection } from 'mongoose';
import { inTransaction, type Tx } from '../../../src/common/transactions/transaction.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { databaseName, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { casesOf, interleave, ratioOf, type Case, type Ratio, type Variant } from '../compare_variants.js';
import { runConcurrently, seconds, workItem } from '../workload.js';

const TARGET = 'bench:fast';
const MIN_RATIO = { bare: 0.9, keyed: 0.75 };
const ORDERS = 200;

type Write = (tx: Tx, first: number) => Promise<unknown>;

export const enqueue: Bench = {
  name: 'enqueue',
  description: 'a business update and an enqueue in one transaction, compared with a plain insert',
  async run(context) {
    const database = databaseName('enqueue');
    const pod = await EnginePod.boot({
      uri: context.mongoUri,
      database,
      jobs: { partitions: 64, hints: 'off' },
      targets: () => [{ name: TARGET, lane: 'fast', handler: async () => undefined }],
    });
    try {
      const results = [];
      for (const jobCount of [1, 20]) {
        for (const callers of [1, 16]) results.push(await measure(context, pod, { jobCount, callers }));
      }
      return {
        cases: results.flatMap(({ cases }) => cases),
        ratios: results.flatMap(({ ratios }) => ratios),
        notes: [
          'the plain insert writes documents of the same shape, but skips hashing, validation and size checks; its ' +
            'dedupe keys are not in a unique index',
        ],
      };
    } finally {
      await pod.close();
      await dropDatabase(context.mongoUri, database);
    }
  },
};

async function measure(
  context: BenchContext,
  pod: EnginePod,
  { jobCount, callers }: { jobCount: number; callers: number },
): Promise<{ cases: Case[]; ratios: Ratio[] }> {
  const label = `${jobCount} job${jobCount > 1 ? 's' : ''}, ${callers} caller${callers > 1 ? 's' : ''}`;
  context.log(label);
  const transactions = context.size(callers === 1 ? 300 : 800, 20);
  const variant = (name: string, write: Write) =>
    transactionVariant(`${name}, ${label}`, pod, { transactions, callers, jobCount }, write);
  const [without, keyed, bare] = await interleave(
    [
      variant('enqueue', (tx, first) => enqueueJobs(pod, tx, first, jobCount, false)),
      variant('enqueue with a dedupe_key', (tx, first) => enqueueJobs(pod, tx, first, jobCount, true)),
      variant('plain insert', (tx, first) => insertJobs(pod.connection, tx, first, jobCount)),
    ],
    context.rounds,
    context.log,
  );
  return {
    cases: [without!, keyed!, bare!].flatMap(casesOf),
    ratios: [
      ratioOf(`enqueue / plain insert, ${label}`, without!.values, bare!.values, MIN_RATIO.bare),
      ratioOf(`enqueue with a dedupe_key / plain insert, ${label}`, keyed!.values, bare!.values, MIN_RATIO.keyed),
    ],
  };
}

function transactionVariant(
  name: string,
  pod: EnginePod,
  { transactions, callers, jobCount }: { transactions: number; callers: number; jobCount: number },
  write: Write,
): Variant {
  const orders = pod.connection.db!.collection<{ _id: number; state: number }>('bench_orders');
  const once = (i: number) =>
    inTransaction(pod.connection, async (tx) => {
      await orders.updateOne({ _id: i % ORDERS }, { $set: { state: i } }, { session: tx.session });
      await write(tx, i * jobCount);
    });
  return {
    name,
    unit: 'transactions/s',
    round: async () => {
      await pod.resetJobs();
      await orders.deleteMany({});
      await orders.insertMany(Array.from({ length: ORDERS }, (_, _id) => ({ _id, state: 0 })));
      await runConcurrently(2 * callers, callers, (i) => once(transactions + i));
      const before = pod.commands.total;
      const startedAt = performance.now();
      await runConcurrently(transactions, callers, once);
      const value = transactions / seconds(startedAt);
      return { value, counts: { 'commands/transaction': (pod.commands.total - before) / transactions } };
    },
  };
}

function enqueueJobs({ sideEffect }: EnginePod, tx: Tx, first: number, jobCount: number, keyed: boolean) {
  const items = Array.from({ length: jobCount }, (_, i) => ({
    target: TARGET,
    ...workItem(first + i),
    ...(keyed && { dedupe_key: `bench:${first + i}` }),
  }));
  return sideEffect.enqueueMany(items, tx);
}

/** The baseline: inserts job documents directly, without the engine's validation and hashing. */
function insertJobs(connection: Connection, { session }: Tx, first: number, jobCount: number) {
  const now = new Date();
  const documents = Array.from({ length: jobCount }, (_, n) => {
    const { key, version, payload, headers } = workItem(first + n);
    const dedupe_key = new mongo.ObjectId().toHexString();
    const state = { status: 'PENDING', attempts: 0, crashes: 0, priority: 2 };
    const times = { run_at: now, next_run_at: now, created_at: now, updated_at: now };
    return {
      code: TARGET,
      target: TARGET,
      lane: 'fast',
      key,
      order_key: key,
      partition: n % 64,
      version,
      payload,
      dedupe_key,
      generated_key: true,
      ...state,
      ...times,
      trace_id: dedupe_key,
      headers,
      bytes: 600,
    };
  });
  const jobs = connection.db!.collection('jobs');
  return jobCount === 1 ? jobs.insertOne(documents[0]!, { session }) : jobs.insertMany(documents, { session });
}
