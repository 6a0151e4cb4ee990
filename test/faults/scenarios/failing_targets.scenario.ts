import { MAX_ON_END_TRIES } from '../../../src/jobs/policy/crash_recovery.js';
import { groupBy } from '../harness/scenario_run_data.js';
import {
  FAST_TARGETS,
  isAtMostOnce,
  isBatch,
  LIMITED_TARGET,
  LONG_TARGETS,
  PROBE_MS,
  type Behaviour,
  type PlannedJob,
} from '../harness/pod_settings.js';
import { monotonicMs, readEventLogs } from '../harness/event_log.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

const DOWN_MS = 5_000;
/** Jobs per transaction. */
const BATCH_SIZE = 50;

/** Enqueues `count` jobs for each target, in batches. */
async function enqueueBacklog(world: World, targets: readonly string[], count: number): Promise<void> {
  for (let from = 0; from < count; from += BATCH_SIZE) {
    for (const target of targets) {
      const jobs = Array.from({ length: Math.min(BATCH_SIZE, count - from) }, (_, index): PlannedJob => {
        const n = `${target} #${from + index}`;
        const key = target.startsWith('fast:') && index % 2 === 0 ? { key: `${target} pile ${index % 10}` } : {};
        return { n, target, behaviour: 'ok', ...key, ...(target === 'long:exclusive' && { code: 'x1' }) };
      });
      const failed = await world.alive[0]!.call({ do: 'enqueue', items: jobs });
      if (failed) world.addViolation('scenario', `failed to enqueue the backlog: ${failed}`);
    }
  }
}

/**
 * Tests the circuit breaker: while a target is down, only occasional trial runs (probes) start, and they do not count
 * as attempts.
 */
export const targetDown: Scenario = {
  name: 'target_down',
  healthyPods: true,
  about:
    'three targets are down while many jobs arrive; no attempts may be used, and only one probe may run per interval',
  async run(world, length) {
    const down = world.random.shuffle([...FAST_TARGETS, ...LONG_TARGETS]).slice(0, 3);
    world.fault(`${down.join(', ')} are down for ${DOWN_MS * length} ms while ${length} x 300 jobs arrive`);
    const from = monotonicMs();
    const ends = down.map((target) => world.takeDown(target));
    await enqueueBacklog(world, down, 100 * length);
    await world.wait(DOWN_MS * length);
    const penalized = await world.jobs.countDocuments({
      target: { $in: down },
      'payload.behaviour': 'ok',
      attempts: { $gt: 0 },
    });
    if (penalized > 0) world.addViolation('scenario', `${penalized} jobs used an attempt while their target was down`);
    for (const end of ends) end();
    const tried = countStarts(world, down, from, monotonicMs());
    // Before the circuit breaker opens, each pod may start one job per partition. After that, only one trial run
    // (probe) may start per probe interval, across all pods.
    const expectedStarts = world.alive.length * 8 + (monotonicMs() - from) / PROBE_MS;
    for (const [target, count] of tried) {
      if (count > expectedStarts * 1.5)
        world.addViolation(
          'scenario',
          `${target} was tried ${count} times while it was down, expected ${expectedStarts}`,
        );
    }
  },
};

function countStarts(world: World, down: readonly string[], from: number, to: number): Map<string, number> {
  const counts = new Map<string, number>();
  for (const line of readEventLogs(world.folder)) {
    if (line.what !== 'start' || line.at < from || line.at > to || !down.includes(line.target)) continue;
    const batch = isBatch(line.target); // batch targets are not counted, because one batch logs many starts
    if (!batch) counts.set(line.target, (counts.get(line.target) ?? 0) + 1);
  }
  return counts;
}

/** The number of crashes after which a job becomes DEAD. */
const MAX_CRASHES = 4;
const POISON_MS = 120_000;
const DEADLY: readonly Behaviour[] = ['poison', 'deadly_hook', 'deadly_key'];
const mayBeDead = ({ behaviour }: { behaviour: string }): boolean =>
  [...DEADLY, 'reject'].includes(behaviour as Behaviour);

const shuffleTargets = (world: World, atMostOnce: boolean): string[] =>
  world.random.shuffle([...FAST_TARGETS, ...LONG_TARGETS].filter((target) => isAtMostOnce(target) === atMostOnce));

const planPoisonJob = (target: string, index: number): PlannedJob => ({
  n: `poison ${index}`,
  target,
  behaviour: 'poison',
  ...(target === 'long:exclusive' && { code: 'x1' }),
  ...(target.startsWith('fast:') && { key: `poisoned ${target}` }),
});

/** Enqueues jobs that kill their pod, and replaces each killed pod until those jobs are DEAD. */
async function runUntilDead(world: World, jobs: readonly PlannedJob[]): Promise<void> {
  const failed = await world.alive[0]!.call({ do: 'enqueue', items: [...jobs] });
  if (failed && failed !== 'the pod ended') world.addViolation('scenario', failed);
  const deadly = { 'payload.behaviour': { $in: DEADLY }, status: { $ne: 'DEAD' as const } };
  const areAllDead = async (): Promise<boolean> => {
    if (world.alive.length < 2) await world.start();
    return (await world.jobs.countDocuments(deadly)) === 0;
  };
  if (!(await until(areAllDead, POISON_MS)))
    world.addViolation('scenario', 'the poison jobs did not become DEAD before the timeout');
}

/**
 * Tests poison jobs, whose handlers kill their pod. The scenario enqueues only two poison jobs at a time. A crash
 * increments the `crashes` counter of every job that the pod was running, so more crashes could make a healthy job
 * DEAD.
 */
export const poison: Scenario = {
  name: 'poison',
  about: 'handlers kill their process; only the poison jobs may become DEAD, at-most-once ones after their first run',
  prepare(world) {
    world.defaults = { max_crashes: MAX_CRASHES };
    world.expectDead = mayBeDead;
  },
  async run(world, length) {
    const [atLeastOnce, atMostOnce] = [shuffleTargets(world, false), shuffleTargets(world, true)];
    for (let round = 0; round < length; round++) {
      const targets = [atLeastOnce[round % atLeastOnce.length]!, atMostOnce[round % atMostOnce.length]!];
      const jobs = targets.map((target, index) => planPoisonJob(target, 2 * round + index));
      world.fault(`poison jobs for ${targets.join(' and ')}; killed pods are replaced`);
      await runUntilDead(world, jobs);
    }
  },
  verify(world, lines) {
    const killed = lines.filter(({ what }) => what === 'poisoned').length;
    if (killed < MAX_CRASHES)
      world.addViolation('scenario', `poison jobs killed ${killed} pods, expected at least ${MAX_CRASHES}`);
  },
};

/** Like a handler, an `on_end` hook or a rate limit's `key` function is application code that can crash the process. */
export const deadlyHooks: Scenario = {
  name: 'deadly_hooks',
  about:
    'an on_end hook and a rate-limit key function kill their process; only their jobs may become DEAD, after a few crashes',
  prepare(world) {
    world.defaults = { max_crashes: MAX_CRASHES, limits: true, targets: [...FAST_TARGETS, ...LONG_TARGETS] };
    world.expectDead = mayBeDead;
  },
  async run(world, length) {
    // These targets are at-most-once. So `on_end` kills the pod that runs the job, and then each pod that recovers it.
    const hooked = world.random.shuffle(['fast:at_most_once', 'fast:batch:at_most_once']);
    for (let round = 0; round < length; round++) {
      const target = hooked[round % hooked.length]!;
      world.fault(
        `the on_end hook of a ${target} job kills pods, then the rate-limit key function of another job does`,
      );
      await runUntilDead(world, [{ n: `hook ${round}`, target, behaviour: 'deadly_hook' }]);
      await runUntilDead(world, [
        { n: `key ${round}`, target: LIMITED_TARGET, behaviour: 'deadly_key' },
        ...[1, 2, 3].map((nth) => ({ n: `beside ${round} ${nth}`, target: LIMITED_TARGET, behaviour: 'ok' }) as const),
      ]);
    }
  },
  verify(world, lines) {
    const killed = groupBy(
      lines.flatMap((line) => (line.what === 'poisoned' ? line.n : [])),
      (n) => n,
    );
    for (const kind of ['hook', 'key']) {
      if (![...killed.keys()].some((n) => n.startsWith(kind)))
        world.addViolation('scenario', `no ${kind} killed a pod`);
    }
    for (const [n, pods] of killed) {
      if (pods.length > MAX_CRASHES + MAX_ON_END_TRIES)
        world.addViolation('scenario', `${n} killed ${pods.length} pods`);
    }
  },
};
