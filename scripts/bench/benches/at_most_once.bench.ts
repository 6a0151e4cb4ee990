// The `fast-lane-once` benchmark measures how fast at-most-once jobs are sent to Kafka. The baseline is a minimal loop
// that sends one job at a time. The engine runs with two settings:
// - `max_in_flight: 1`: before it sends each job, the engine records in MongoDB that the job is being sent.
// - `max_in_flight: 20`: the engine sends jobs in batches, with one producer call per Kafka partition.
import { kafkaTargetName } from '../../../src/kafka/kafka.target.js';
import type { Bench } from '../bench.types.js';
import { connect, databaseName, dropAndClose, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { baselineVariant, fastLaneVariant } from '../measure_fast_lane.js';
import { BenchTopic } from '../temporary_kafka_topic.js';
import { casesOf, interleave, ratioOf } from '../compare_variants.js';

const PARTITIONS = 8;
const IN_FLIGHT = 20;
const MIN_RATIO = { one: 1.2, twenty: 6 };

export const fastLaneOnce: Bench = {
  name: 'fast-lane-once',
  description: 'at-most-once throughput with 1 and 20 jobs in flight, compared with a minimal unbatched loop',
  async run(context) {
    const topic = await BenchTopic.create(context.kafkaBrokers);
    const topic20 = await BenchTopic.create(context.kafkaBrokers);
    const database = databaseName('once');
    const connection = await connect(context.mongoUri, `${database}_hand`);
    const pod = await EnginePod.boot({
      uri: context.mongoUri,
      database,
      jobs: { partitions: PARTITIONS },
      kafka: {
        brokers: context.kafkaBrokers.split(','),
        topics: [
          { event: 'bench', default_topic: topic.name },
          { event: 'bench-20', default_topic: topic20.name, max_in_flight: IN_FLIGHT },
        ],
      },
    });
    try {
      const sidelane = (name: string, target: string, jobCount: number) =>
        fastLaneVariant({ name, pod, target, partitions: PARTITIONS, jobCount });
      const unbatchedJobs = context.size(800, 64);
      const [one, twenty, unbatched] = await interleave(
        [
          sidelane('Sidelane, 1 in flight', kafkaTargetName(topic.name), unbatchedJobs),
          sidelane(`Sidelane, ${IN_FLIGHT} in flight`, kafkaTargetName(topic20.name), context.size(4_000, 320)),
          baselineVariant({
            name: 'unbatched baseline',
            mode: 'unbatched',
            connection,
            topic,
            partitions: PARTITIONS,
            jobCount: unbatchedJobs,
          }),
        ],
        context.rounds,
        context.log,
      );
      return {
        cases: [one!, twenty!, unbatched!].flatMap(casesOf),
        ratios: [
          ratioOf('1 in flight / unbatched baseline', one!.values, unbatched!.values, MIN_RATIO.one),
          ratioOf(`${IN_FLIGHT} in flight / unbatched baseline`, twenty!.values, unbatched!.values, MIN_RATIO.twenty),
        ],
        notes: [
          `${PARTITIONS} partitions; one producer call per record, or per Kafka partition with ${IN_FLIGHT} in flight`,
        ],
      };
    } finally {
      await pod.close();
      await dropDatabase(context.mongoUri, database);
      await dropAndClose(connection);
      await topic.remove();
      await topic20.remove();
    }
  },
};
