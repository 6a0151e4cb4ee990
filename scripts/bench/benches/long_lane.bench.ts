// The `long-lane` benchmark measures the throughput of no-op jobs with 1 and 4 pods. It runs with a concurrency of
// 10 and 100 per pod. The baselines are minimal loops that claim, run and delete jobs. One baseline deletes the jobs
// in batches, and the other deletes them one at a time.
import type { Bench, BenchContext } from '../bench.types.js';
import { connect, databaseName, dropAndClose, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { longBaselineVariant, longLaneVariant } from '../measure_long_lane.js';
import { boundOf, casesOf, interleave, ratioOf } from '../compare_variants.js';

const TARGET = 'bench:long';
const PODS = 4;
const MIN_BATCHED_RATIO = 0.7;
const MIN_SCALING_RATIO = 1;
const MAX_CONFLICTS = 0.2;

export const longLane: Bench = {
  name: 'long-lane',
  description: 'throughput of no-op jobs with 1 and 4 pods and 10 and 100 slots, compared with minimal claim loops',
  async run(context) {
    const jobCount = context.size(5_000, 400);
    const few = context.size(2_000, 200);
    const connection = await connect(context.mongoUri, databaseName('long_hand'));
    const sets = [];
    for (const slots of [100, 10]) for (const count of [1, PODS]) sets.push(await bootPods(context, count, slots));
    try {
      const [one100, four100, one10, four10] = sets as [PodSet, PodSet, PodSet, PodSet];
      const sidelane = ({ pods, slots }: PodSet, size: number) =>
        longLaneVariant({
          name: `Sidelane, ${pods.length} pod${pods.length > 1 ? 's' : ''}, ${slots} slots`,
          pods,
          target: TARGET,
          jobCount: size,
        });
      const measured = await interleave(
        [
          sidelane(one100, jobCount),
          longBaselineVariant('batched baseline', 'batched', connection, jobCount),
          longBaselineVariant('unbatched baseline', 'oneByOne', connection, few),
          sidelane(four100, jobCount),
          sidelane(one10, few),
          sidelane(four10, few),
        ],
        context.rounds,
        context.log,
      );
      const [one, batched, oneByOne, four, oneOfTen, fourOfTen] = measured.map(({ values }) => values);
      const conflicts = (variant: number): number[] => measured[variant]!.counts['conflicts/claim']!;
      return {
        cases: measured.flatMap(casesOf),
        ratios: [
          ratioOf('1 pod, 100 slots / batched baseline', one!, batched!, MIN_BATCHED_RATIO),
          ratioOf('1 pod, 100 slots / unbatched baseline', one!, oneByOne!),
          ratioOf('1 pod, 10 slots / batched baseline', oneOfTen!, batched!),
          ratioOf('4 pods / 1 pod, 100 slots', four!, one!, MIN_SCALING_RATIO),
          ratioOf('4 pods / 1 pod, 10 slots', fourOfTen!, oneOfTen!, MIN_SCALING_RATIO),
          boundOf('conflicts per claim, 4 pods, 100 slots', conflicts(3), MAX_CONFLICTS),
          boundOf('conflicts per claim, 4 pods, 10 slots', conflicts(5), MAX_CONFLICTS),
        ],
        notes: ['a claim counts as a conflict if another pod claimed any of its jobs first'],
      };
    } finally {
      for (const { pods, database } of sets) {
        for (const pod of pods) await pod.close();
        await dropDatabase(context.mongoUri, database);
      }
      await dropAndClose(connection);
    }
  },
};

interface PodSet {
  readonly pods: EnginePod[];
  readonly slots: number;
  readonly database: string;
}

/** Starts `count` pods on a new database and lets them discover each other. */
async function bootPods({ mongoUri }: BenchContext, count: number, slots: number): Promise<PodSet> {
  const database = databaseName('long');
  const pods: EnginePod[] = [];
  for (let i = 0; i < count; i++) {
    pods.push(
      await EnginePod.boot({
        uri: mongoUri,
        database,
        jobs: { partitions: 8, long_lane: { concurrency: slots } },
        targets: () => [{ name: TARGET, lane: 'long', concurrency: slots, handler: async () => undefined }],
      }),
    );
  }
  for (const pod of pods) await pod.startHeartbeat();
  for (const pod of pods) await pod.startHeartbeat(); // a second heartbeat lets earlier pods see the later ones
  return { pods, slots, database };
}
