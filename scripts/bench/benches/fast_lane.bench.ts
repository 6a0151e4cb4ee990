// The `fast-lane` benchmark measures how fast jobs are sent to Kafka with 1, 8 and 64 partitions. The jobs have
// ordering keys and are delivered at least once. The baselines are two minimal outbox loops: one sends batches, and the
// other sends one job at a time. The `fast-lane-network` benchmark adds simulated network latency.
import { kafkaTargetName } from '../../../src/kafka/kafka.target.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { connect, databaseName, dropAndClose, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { baselineVariant, fastLaneVariant } from '../measure_fast_lane.js';
import { BenchTopic } from '../temporary_kafka_topic.js';
import { boundOf, casesOf, interleave, ratioOf, type BenchResult, type Case, type Ratio } from '../compare_variants.js';
import { withLatency } from '../simulated_latency.js';

const UNBATCHED_JOBS: Readonly<Record<number, number>> = { 1: 400, 8: 1_600, 64: 1_600 };
const MIN_BATCHED_RATIO = 0.7;
const MIN_UNBATCHED_RATIO = 8;
const MAX_COMMANDS = 0.05;
const MAX_SENDS = 0.02;
/** Simulated round-trip latency in ms. */
const NETWORK = { mongo: 1, kafka: 2 };

const PARTITIONS = [1, 8, 64];

export const fastLane: Bench = {
  name: 'fast-lane',
  description: 'throughput of keyed at-least-once jobs to Kafka, compared with minimal batched and unbatched loops',
  run: (context) => measureEach(PARTITIONS, (partitions) => measure(context, partitions, undefined)),
};

export const fastLaneNetwork: Bench = {
  name: 'fast-lane-network',
  description: `like fast-lane, with ${NETWORK.mongo} ms of latency to MongoDB and ${NETWORK.kafka} ms to Kafka`,
  run: (context) => {
    const { mongo, kafka } = NETWORK;
    const delays = new Map([...portsOf(context.mongoUri, mongo), ...portsOf(context.kafkaBrokers, kafka)]);
    const network = `mongo +${mongo} ms, kafka +${kafka} ms`;
    return withLatency(delays, () => measureEach(PARTITIONS, (partitions) => measure(context, partitions, network)));
  },
};

async function measureEach(
  counts: readonly number[],
  work: (partitions: number) => Promise<{ cases: Case[]; ratios: Ratio[] }>,
): Promise<Omit<BenchResult, 'bench'>> {
  const results = [];
  for (const partitions of counts) results.push(await work(partitions));
  return {
    cases: results.flatMap(({ cases }) => cases),
    ratios: results.flatMap(({ ratios }) => ratios),
    notes: ['each round uses new collections; the baselines have one index, no ordering and no leases'],
  };
}

async function measure(
  context: BenchContext,
  partitions: number,
  network: string | undefined,
): Promise<{ cases: Case[]; ratios: Ratio[] }> {
  const label = `${partitions} partition${partitions > 1 ? 's' : ''}${network ? `, ${network}` : ''}`;
  context.log(label);
  const topic = await BenchTopic.create(context.kafkaBrokers);
  const database = databaseName('fast');
  const connection = await connect(context.mongoUri, `${database}_hand`);
  const pod = await EnginePod.boot({
    uri: context.mongoUri,
    database,
    jobs: { partitions },
    kafka: {
      brokers: context.kafkaBrokers.split(','),
      topics: [{ event: 'bench', default_topic: topic.name, delivery_mode: 'at_least_once' }],
    },
  });
  try {
    const jobCount = context.size(20_000, 640);
    const unbatchedJobs = Math.min(jobCount, context.size(UNBATCHED_JOBS[partitions]! / (network ? 4 : 1), 64));
    const target = kafkaTargetName(topic.name);
    const baselineOptions = { connection, topic, partitions };
    const [sidelane, baseline, unbatched] = await interleave(
      [
        fastLaneVariant({ name: `Sidelane, ${label}`, pod, target, partitions, jobCount }),
        baselineVariant({ name: `batched baseline, ${label}`, mode: 'batched', jobCount, ...baselineOptions }),
        baselineVariant({
          name: `unbatched baseline, ${label}`,
          mode: 'unbatched',
          jobCount: unbatchedJobs,
          ...baselineOptions,
        }),
      ],
      context.rounds,
      context.log,
    );
    return {
      cases: [sidelane!, baseline!, unbatched!].flatMap(casesOf),
      ratios: [
        ratioOf(`Sidelane / batched baseline, ${label}`, sidelane!.values, baseline!.values, MIN_BATCHED_RATIO),
        ratioOf(
          `Sidelane / unbatched baseline, ${label}`,
          sidelane!.values,
          unbatched!.values,
          partitions === 8 ? MIN_UNBATCHED_RATIO : undefined,
        ),
        boundOf(`commands per job, ${label}`, sidelane!.counts['commands/job']!, MAX_COMMANDS),
        boundOf(`sends per job, ${label}`, sidelane!.counts['sends/job']!, MAX_SENDS),
      ],
    };
  } finally {
    await pod.close();
    await dropDatabase(context.mongoUri, database);
    await dropAndClose(connection);
    await topic.remove();
  }
}

function portsOf(addresses: string, ms: number): [number, number][] {
  return [...addresses.matchAll(/:(\d+)/g)].map(([, port]) => [Number(port), ms]);
}
