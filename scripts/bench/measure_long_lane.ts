// The variants that the long-lane benchmarks compare: Sidelane with one or more pods, and the baselines.
import type { Connection } from 'mongoose';
import { LongLaneBaseline, type DeleteMode } from './baselines/long_lane.baseline.js';
import { CpuTime } from './cpu_time.js';
import { CommandCount } from './mongo_command_count.js';
import { STOP_MS, type EnginePod } from './benchmark_pod.js';
import { fill } from './measure_fast_lane.js';
import type { Variant } from './compare_variants.js';
import { waitForSuccesses } from './wait_for_jobs.js';
import { seconds } from './workload.js';

export interface LongLaneVariantOptions {
  name: string;
  pods: readonly EnginePod[];
  target: string;
  jobCount: number;
}

/** Measures the combined long-lane throughput of pods that share one database. */
export function longLaneVariant({ name, pods, target, jobCount }: LongLaneVariantOptions): Variant {
  const drain = async (count: number): Promise<void> => {
    const done = waitForSuccesses(pods, count);
    const lanes = await Promise.all(pods.map((pod) => pod.startLongLane(target)));
    try {
      await done;
    } finally {
      await Promise.all(lanes.map((lane) => lane.stop(STOP_MS)));
    }
  };
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      const first = pods[0]!;
      await first.resetJobs();
      await fill(first, target, 200);
      await drain(200);
      await fill(first, target, jobCount);
      const before = commandsOf(pods);
      const claims = countClaims(pods);
      const cpu = new CpuTime();
      const startedAt = performance.now();
      await drain(jobCount);
      const value = jobCount / seconds(startedAt);
      const client = cpu.perJob(jobCount);
      claims.stop();
      return {
        value,
        counts: {
          'client µs/job': client,
          'commands/job': (commandsOf(pods) - before) / jobCount,
          'conflicts/claim': claims.conflicts / Math.max(1, claims.claims),
          'share of jobs claimed by another pod first': claims.lost / Math.max(1, claims.jobCount + claims.lost),
          'jobs/claim': claims.jobCount / Math.max(1, claims.claims),
        },
      };
    },
  };
}

const commandsOf = (pods: readonly EnginePod[]): number => pods.reduce((sum, { commands }) => sum + commands.total, 0);

function countClaims(pods: readonly EnginePod[]) {
  const seen = { claims: 0, jobCount: 0, lost: 0, conflicts: 0 };
  const unsubscribers = pods.map(({ events }) =>
    events.on((event) => {
      if (event.type !== 'claimed') return;
      seen.claims++;
      seen.jobCount += event.rows;
      seen.lost += event.conflicts;
      // A pod claims several jobs at once. If other pods took any of these jobs first, count a single conflict.
      if (event.conflicts > 0) seen.conflicts++;
    }),
  );
  return Object.assign(seen, { stop: () => unsubscribers.forEach((off) => off()) });
}

export function longBaselineVariant(name: string, mode: DeleteMode, connection: Connection, jobCount: number): Variant {
  const baseline = new LongLaneBaseline(connection);
  const commands = new CommandCount(connection.getClient());
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await baseline.fill(jobCount);
      commands.reset();
      const cpu = new CpuTime();
      const startedAt = performance.now();
      const run = await baseline.drain(mode);
      const value = run / seconds(startedAt);
      if (run !== jobCount) throw new Error(`${name}: ran ${run} of ${jobCount} jobs`);
      return { value, counts: { 'client µs/job': cpu.perJob(jobCount), 'commands/job': commands.total / jobCount } };
    },
  };
}
