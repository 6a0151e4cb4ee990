// The `bullmq` benchmark compares the fast lane and `enqueueMany` with BullMQ. All handlers do nothing. The comparison
// deliberately favours BullMQ, whose Redis keeps jobs only in memory. Sidelane does more work: it stores jobs on disk,
// runs them in order and protects its writes with fencing tokens.
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { Bench } from '../bench.types.js';
import { databaseName, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { fastLaneVariant } from '../measure_fast_lane.js';
import { casesOf, interleave, ratioOf, type Variant } from '../compare_variants.js';
import { loadPeers } from '../other_queues/install_queue_libraries.js';
import { drainVariant } from '../other_queues/measure_throughput.js';
import { inChunks, seconds, workItem } from '../workload.js';

const FAST = 'bench:fast';
const PARTITIONS = 8;
const BULK = 100;
const MIN_RATIO = { drain: 1, bulk: 1 };
/** The worker concurrency at which BullMQ is fastest in this benchmark. A higher value makes no difference. */
const CONCURRENCY = 100;

export const bullmq: Bench = {
  name: 'bullmq',
  description: 'enqueueMany and fast-lane throughput, compared with BullMQ on in-memory Redis',
  async run(context) {
    const { bullmqPeer } = await loadPeers(context.log);
    const database = databaseName('bullmq_engine');
    const pod = await EnginePod.boot({
      uri: context.mongoUri,
      database,
      jobs: { partitions: PARTITIONS },
      targets: () => [
        { name: FAST, lane: 'fast', delivery_mode: 'at_least_once', batch_handler: async () => undefined },
      ],
    });
    const peer = bullmqPeer(context.redisUrl, { concurrency: CONCURRENCY });
    try {
      const jobCount = context.size(20_000, 640);
      const bulk = context.size(10_000, 300);
      const enqueue = (
        name: string,
        write: (from: number, to: number) => Promise<unknown>,
        open: () => Promise<void>,
      ) => bulkVariant(name, bulk, write, open);
      const items = (from: number, to: number) =>
        Array.from({ length: to - from }, (_, i) => ({ target: FAST, ...workItem(from + i) }));
      const [drain, bullDrain, many, manyInTx, addBulk] = await interleave(
        [
          fastLaneVariant({ name: 'fast lane, no-op', pod, target: FAST, partitions: PARTITIONS, jobCount }),
          drainVariant('BullMQ, drain', peer, jobCount),
          enqueue(
            'enqueueMany of 100',
            (from, to) => pod.sideEffect.enqueueMany(items(from, to)),
            () => pod.resetJobs(),
          ),
          enqueue(
            'enqueueMany of 100, each in a transaction',
            (from, to) => inTransaction(pod.connection, (tx) => pod.sideEffect.enqueueMany(items(from, to), tx)),
            () => pod.resetJobs(),
          ),
          enqueue(
            'BullMQ, addBulk of 100',
            (from, to) => peer.enqueueMany!(from, to),
            () => peer.open(),
          ),
        ],
        context.rounds,
        context.log,
      );
      return {
        cases: [drain!, bullDrain!, many!, manyInTx!, addBulk!].flatMap(casesOf),
        ratios: [
          ratioOf('fast lane / BullMQ, drain', drain!.values, bullDrain!.values, MIN_RATIO.drain),
          ratioOf('enqueueMany / addBulk, 100 each', many!.values, addBulk!.values, MIN_RATIO.bulk),
          ratioOf('enqueueMany in a transaction / addBulk, 100 each', manyInTx!.values, addBulk!.values),
        ],
        notes: [`BullMQ with concurrency ${CONCURRENCY}, finished jobs dropped, Redis without persistence`],
      };
    } finally {
      await peer.close?.();
      await pod.close();
      await dropDatabase(context.mongoUri, database);
    }
  },
};

function bulkVariant(
  name: string,
  jobCount: number,
  write: (from: number, to: number) => Promise<unknown>,
  open: () => Promise<void>,
): Variant {
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await open();
      await write(0, BULK);
      const startedAt = performance.now();
      await inChunks(jobCount, BULK, (from, to) => write(from + BULK, to + BULK));
      return { value: jobCount / seconds(startedAt) };
    },
  };
}
