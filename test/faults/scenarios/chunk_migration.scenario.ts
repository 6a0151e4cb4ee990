import { CHUNK_TARGETS } from '../harness/move_shard_chunks.js';
import { PAIR_TARGET, type PlannedJob } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';
import { enqueue, jobsOf } from '../failover/generate_job_traffic.js';
import { verifyMaxRunning } from './timeouts_and_limits.scenario.js';

const DAY_MS = 86_400_000;
const MOVE_TIMEOUT_MS = 120_000;

/** Plans a job that is delayed by a day, so that its dedupe key stays in use while the shard chunks move. */
const originalOf = (target: string): PlannedJob => ({
  n: `original ${target}`,
  target,
  behaviour: 'ok',
  delay_ms: DAY_MS,
  ...(target === PAIR_TARGET && { code: 'pair' }),
});

export const chunkMoves: Scenario = {
  name: 'chunk_moves',
  about: 'busy targets move between two shards; dedupe keys and max_running must hold',
  topologies: ['sharded'],
  healthyPods: true,
  prepare(world) {
    world.defaults = { limits: true };
  },
  async run(world, length) {
    const originals = CHUNK_TARGETS.map(originalOf);
    await enqueue(world, originals);
    for (let round = 0; round < length; round++)
      for (const target of world.random.shuffle(CHUNK_TARGETS)) await moveUnderTraffic(world, target);
    for (const { n, target } of originals)
      await world.jobs.updateOne({ target, dedupe_key: n }, { $set: { next_run_at: new Date() } });
  },
  verify: verifyMaxRunning,
};

async function moveUnderTraffic(world: World, target: string): Promise<void> {
  const chunks = world.cluster!.chunks!;
  const before = await chunks.committedMoves();
  await enqueueBurst(world, target);
  let moved = false;
  await Promise.all([
    chunks.move(target).finally(() => (moved = true)),
    until(() => enqueueBurst(world, target).then(() => moved), MOVE_TIMEOUT_MS),
  ]);
  await enqueueBurst(world, target);
  if ((await chunks.committedMoves()) === before) throw new Error(`the chunk of ${target} did not move`);
  world.fault(`${target} moves to shard${chunks.shardOf(target)}`);
}

/**
 * Enqueues a few jobs, plus one whose dedupe key is already in use. The invariant check fails if the engine stores that
 * duplicate.
 */
function enqueueBurst(world: World, target: string): Promise<void> {
  const jobs = jobsOf(target, 4, target === PAIR_TARGET ? { code: 'pair', behaviour: 'slow' } : {});
  const duplicate = { ...jobs[0]!, n: `duplicate ${jobs[0]!.n}`, duplicate_of: originalOf(target).n };
  return enqueue(world, [...jobs, duplicate]);
}
