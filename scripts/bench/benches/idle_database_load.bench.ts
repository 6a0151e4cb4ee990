// The `idle` benchmark: the database load of idle pods, with all background loops at their default intervals.
import { setTimeout as wait } from 'node:timers/promises';
import { SchedulesModule } from '../../../src/schedules/schedules.module.js';
import { SchedulesService } from '../../../src/schedules/schedules.service.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { databaseName, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { boundOf, casesOf, interleave, type Variant } from '../compare_variants.js';
import { unlessFailed } from '../wait_for_jobs.js';

const TARGETS = 10;
const SCHEDULES = 20;
const MAX_COMMANDS = 1;
/** How long to wait before measuring, so that every polling loop has backed off to its longest interval. */
const SETTLE_MS = 20_000;

export const idle: Bench = {
  name: 'idle',
  description: 'database commands per second per idle pod, with 1 and 4 pods, 10 targets and 20 schedules',
  async run(context) {
    const sets = await Promise.all([1, 4].map((count) => bootPods(context, count)));
    try {
      await wait(context.quick ? 1_000 : SETTLE_MS);
      // The wait above also serves as the warm-up. The two groups of pods are measured concurrently, because idle pods
      // do not affect each other.
      const window = context.quick ? 2_000 : 30_000;
      const variants = sets.map(({ pods }) => idleVariant(pods, window));
      const measured = await measureConcurrently(variants, context);
      return {
        cases: measured.flatMap(casesOf),
        ratios: measured.map(({ name, values }) => boundOf(`commands per second, ${name}`, values, MAX_COMMANDS)),
        notes: [`windows of ${window / 1_000} s; half of the targets in each lane, schedules once a day, no Redis`],
      };
    } finally {
      for (const { pods, database } of sets) {
        await Promise.all(pods.map((pod) => pod.close()));
        await dropDatabase(context.mongoUri, database);
      }
    }
  },
};

async function measureConcurrently(variants: readonly Variant[], { rounds, log }: BenchContext) {
  const each = await Promise.all(variants.map((variant) => interleave([variant], { ...rounds, warmups: 0 }, log)));
  return each.flat();
}

function idleVariant(pods: readonly EnginePod[], window: number): Variant {
  return {
    name: `${pods.length} pod${pods.length > 1 ? 's' : ''}, each`,
    unit: 'commands/s',
    round: async () => {
      for (const { commands } of pods) commands.reset();
      await unlessFailed(pods, wait(window));
      const perPod = (count: number): number => count / pods.length / (window / 1_000);
      const counts: Record<string, number> = {};
      for (const { commands } of pods) {
        for (const [name, count] of Object.entries(commands.byName)) counts[name] = (counts[name] ?? 0) + perPod(count);
      }
      return { value: perPod(pods.reduce((sum, { commands }) => sum + commands.total, 0)), counts };
    },
  };
}

async function bootPods({ mongoUri }: BenchContext, count: number): Promise<{ pods: EnginePod[]; database: string }> {
  const database = databaseName(`idle${count}`);
  const pods: EnginePod[] = [];
  for (let i = 0; i < count; i++) {
    pods.push(
      await EnginePod.boot({
        uri: mongoUri,
        database,
        jobs: { workers: 'on' },
        imports: [SchedulesModule.forRoot({})],
        targets: (app) => {
          const schedules = app.get(SchedulesService, { strict: false });
          for (let n = 0; n < SCHEDULES; n++) {
            schedules.declare({ code: `bench-${n}`, cron: `${n} 3 * * *`, handler: async () => undefined });
          }
          return Array.from({ length: TARGETS }, (_, n) => ({
            name: `bench:${n}`,
            lane: n % 2 === 0 ? 'fast' : 'long',
            handler: async () => undefined,
          }));
        },
      }),
    );
  }
  return { pods, database };
}
