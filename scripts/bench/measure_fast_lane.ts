// The variants that the fast-lane benchmarks compare: Sidelane, and the batched and unbatched baselines.
import type { Connection } from 'mongoose';
import type { FastLaneWorker } from '../../src/jobs/fast_lane/fast_lane.worker.js';
import { FastLaneBaseline, type SendMode } from './baselines/fast_lane.baseline.js';
import { CpuTime } from './cpu_time.js';
import { CommandCount } from './mongo_command_count.js';
import { STOP_MS, type EnginePod } from './benchmark_pod.js';
import type { BenchTopic } from './temporary_kafka_topic.js';
import type { Variant } from './compare_variants.js';
import { waitForSuccesses } from './wait_for_jobs.js';
import { inChunks, seconds, workItem } from './workload.js';

const CHUNK = 500;

export interface FastLaneVariantOptions {
  name: string;
  pod: EnginePod;
  target: string;
  partitions: number;
  jobCount: number;
}

/**
 * Measures the complete engine. It holds leases, keeps jobs in order, records each send in advance, calls the handler
 * and stores each outcome.
 */
export function fastLaneVariant({ name, pod, target, partitions, jobCount }: FastLaneVariantOptions): Variant {
  const drain = async (lane: FastLaneWorker, count: number): Promise<void> => {
    const done = waitForSuccesses([pod], count);
    lane.start();
    // Send the wake-up hints that a running worker would have received when the jobs were enqueued.
    for (let partition = 0; partition < partitions; partition++) lane.hint(target, partition);
    try {
      await done;
    } finally {
      await lane.stop(STOP_MS);
    }
  };
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await pod.resetJobs();
      await fill(pod, target, 10 * partitions);
      await drain(await pod.newFastLane(), 10 * partitions);
      await fill(pod, target, jobCount);
      const lane = await pod.newFastLane();
      const before = { commands: pod.commands.total, sends: pod.kafkaSends };
      const cpu = new CpuTime();
      const startedAt = performance.now();
      await drain(lane, jobCount);
      const value = jobCount / seconds(startedAt);
      return {
        value,
        counts: {
          'client µs/job': cpu.perJob(jobCount),
          'commands/job': (pod.commands.total - before.commands) / jobCount,
          'sends/job': (pod.kafkaSends - before.sends) / jobCount,
        },
      };
    },
  };
}

export async function fill({ sideEffect }: EnginePod, target: string, jobCount: number): Promise<void> {
  await inChunks(jobCount, CHUNK, async (from, to) => {
    await sideEffect.enqueueMany(Array.from({ length: to - from }, (_, i) => ({ target, ...workItem(from + i) })));
  });
}

export interface BaselineOptions {
  name: string;
  mode: SendMode;
  connection: Connection;
  topic: BenchTopic;
  partitions: number;
  jobCount: number;
}

export function baselineVariant({ name, mode, connection, topic, partitions, jobCount }: BaselineOptions): Variant {
  const baseline = new FastLaneBaseline(connection, topic, partitions);
  const commands = new CommandCount(connection.getClient());
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await baseline.fill(jobCount);
      commands.reset();
      const before = topic.sends;
      const cpu = new CpuTime();
      const startedAt = performance.now();
      const sent = await baseline.drain(mode);
      const value = sent / seconds(startedAt);
      if (sent !== jobCount) throw new Error(`${name}: sent ${sent} of ${jobCount} jobs`);
      const client = cpu.perJob(jobCount);
      return {
        value,
        counts: {
          'client µs/job': client,
          'commands/job': commands.total / jobCount,
          'sends/job': (topic.sends - before) / jobCount,
        },
      };
    },
  };
}
