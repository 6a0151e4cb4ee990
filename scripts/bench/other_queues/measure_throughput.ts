// Measures how many jobs per second another queue library can enqueue, and how many it can run.
import type { CommandCount } from '../mongo_command_count.js';
import type { Variant } from '../compare_variants.js';
import { inChunks, runConcurrently, seconds } from '../workload.js';
import type { Peer } from './queue_adapter.types.js';

/** The queue under test counts as stalled if it finishes no job for this long. */
const STALL_MS = 20_000;
const WARM_JOBS = 50;

export function drainVariant(name: string, peer: Peer, jobCount: number, commands?: CommandCount): Variant {
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await peer.open();
      await fillPeer(peer, WARM_JOBS);
      await drain(peer, WARM_JOBS);
      await peer.stop();
      await fillPeer(peer, jobCount);
      commands?.reset();
      const value = await drain(peer, jobCount);
      const counts: Record<string, number> = commands ? { 'commands/job': commands.total / jobCount } : {};
      await peer.stop();
      return { value, counts };
    },
  };
}

/**
 * Runs the queued jobs and returns the rate in jobs per second. If the queue stalls, logs a warning and returns the
 * rate up to the last finished job. This happens with Agenda, which sometimes leaves the jobs of its first poll locked
 * for ten minutes.
 */
async function drain(peer: Peer, count: number): Promise<number> {
  const startedAt = performance.now();
  let [done, last] = [0, startedAt];
  let stalled: NodeJS.Timeout | undefined;
  await new Promise<void>((resolve, reject) => {
    const stall = (): void => {
      if (done === 0) reject(new Error(`${peer.name} ran none of ${count} jobs`));
      console.error(`  ${peer.name} stalled: ${count - done} of ${count} jobs left`);
      resolve();
    };
    const onDone = (): void => {
      done++;
      last = performance.now();
      stalled?.refresh();
      if (done === count) resolve();
    };
    stalled = setTimeout(stall, STALL_MS);
    peer.start({ onStart: () => undefined, onDone }).catch(reject);
  }).finally(() => clearTimeout(stalled));
  return done / ((last - startedAt) / 1_000);
}

async function fillPeer(peer: Peer, jobCount: number): Promise<void> {
  if (peer.enqueueMany) await inChunks(jobCount, 500, (from, to) => peer.enqueueMany!(from, to));
  else await runConcurrently(jobCount, 16, (i) => peer.enqueue(i));
}

/** Measures single-job enqueues from `concurrency` concurrent callers. */
export function enqueueVariant(name: string, peer: Peer, jobCount: number, concurrency: number): Variant {
  return {
    name,
    unit: 'jobs/s',
    round: async () => {
      await peer.open();
      await runConcurrently(concurrency * 2, concurrency, (i) => peer.enqueue(i));
      const startedAt = performance.now();
      await runConcurrently(jobCount, concurrency, (i) => peer.enqueue(i));
      return { value: jobCount / seconds(startedAt) };
    },
  };
}
