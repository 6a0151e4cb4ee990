import { monotonicMs, type LogLine } from '../harness/event_log.js';
import type { ProducedJob } from '../harness/check_all_invariants.js';
import { FAST_TARGETS, LEASE_MS, LONG_TARGETS, PROBE_MS, type PlannedJob } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { quantile, startLatencies } from '../harness/job_latency.js';
import type { World } from '../harness/scenario_environment.js';

/** The backlog size is this value times the `--length` option. */
const BACKLOG_SIZE = 1_000;
/** Jobs per transaction. */
const BATCH_SIZE = 500;
const EXTRA_DOWNTIME_MS = 2_000;
/** The scenario makes one of these targets unavailable. An exclusive target would drain its backlog too slowly. */
const MAY_BE_DOWN = [...FAST_TARGETS, ...LONG_TARGETS.filter((target) => target !== 'long:exclusive')];

interface Flood {
  target: string;
  from: number;
  to: number;
}

const floods = new WeakMap<World, Flood>();

/** Plans the jobs of one transaction. On the fast lane, every tenth job gets one of 50 keys. */
function planBatch(target: string, from: number): PlannedJob[] {
  return Array.from({ length: BATCH_SIZE }, (_, index): PlannedJob => {
    const keyed = target.startsWith('fast:') && index % 10 === 0;
    const n = `flood ${from + index}`;
    return { n, target, behaviour: 'ok', ...(keyed && { key: `flood ${(index / 10) % 50}` }) };
  });
}

async function enqueueBacklog(world: World, target: string, count: number): Promise<void> {
  let next = 0;
  const worker = async (pod: number): Promise<void> => {
    while (next < count) {
      const from = next;
      next += BATCH_SIZE;
      const failed = await world.alive[pod]!.call({ do: 'enqueue', items: planBatch(target, from) });
      if (failed) world.addViolation('scenario', `failed to enqueue the batch that starts at job ${from}: ${failed}`);
    }
  };
  await Promise.all([worker(0), worker(1)]);
}

/** A large backlog on an unavailable target must not use up attempts or delay other targets. */
export const targetFlood: Scenario = {
  name: 'target_flood',
  healthyPods: true,
  about: 'a large backlog builds up while a target is down; no attempts may be used, and other targets must continue',
  async run(world, length) {
    const target = world.random.pick(MAY_BE_DOWN);
    const count = BACKLOG_SIZE * length;
    const restore = world.takeDown(target);
    const from = monotonicMs();
    await enqueueBacklog(world, target, count);
    const extraMs = await world.wait(EXTRA_DOWNTIME_MS);
    world.fault(`${target} is down while ${count} jobs arrive, and for ${extraMs} ms afterwards`);
    const backlog = { target, 'payload.behaviour': 'ok' };
    // Include RUNNING, because one long-lane job may be running as the circuit breaker's probe.
    const status = { $in: ['PENDING' as const, 'RUNNING' as const] };
    // Force a collection scan. An index scan could miss a job whose status changes during the count.
    const collectionScan = { hint: { $natural: 1 } } as const;
    const waiting = await world.jobs.countDocuments({ ...backlog, status, 'payload.n': /^flood / }, collectionScan);
    if (waiting < count) world.addViolation('scenario', `only ${waiting} of ${count} jobs are waiting`);
    const penalized = await world.jobs.countDocuments({
      ...backlog,
      $or: [{ attempts: { $gt: 0 } }, { crashes: { $gt: 0 } }],
    });
    if (penalized > 0)
      world.addViolation('scenario', `${penalized} jobs had an attempt or crash counted while their target was down`);
    floods.set(world, { target, from, to: monotonicMs() });
    restore();
  },
  async verify(world, lines) {
    const flood = floods.get(world)!;
    const produced = (await world.connection.collection('produced').find().toArray()) as unknown as ProducedJob[];
    verifyOtherTargets(world, lines, { flood, produced });
    const { target, from, to } = flood;
    const tried = lines.filter(
      (worker) => worker.what === 'start' && worker.target === target && worker.at > from && worker.at < to,
    );
    // Before the circuit breaker opens, each pod may start one batch per partition. While the breaker is open, all pods
    // together may start only one trial run every `PROBE_MS`.
    const maxStarts = 2 * 8 * 20 + ((to - from) / PROBE_MS) * 1.5;
    if (tried.length > maxStarts)
      world.addViolation(
        'scenario',
        `${tried.length} jobs started while the target was down, expected at most ${maxStarts}`,
      );
  },
};

function verifyOtherTargets(
  world: World,
  lines: readonly LogLine[],
  { flood, produced }: { flood: Flood; produced: readonly ProducedJob[] },
): void {
  const others = new Set(produced.filter(({ target }) => target !== flood.target).map(({ n }) => n));
  const waits = startLatencies(lines, { ...flood, counts: (n) => others.has(n) });
  if (waits.length < 5)
    world.addViolation('scenario', `only ${waits.length} jobs of other targets were enqueued during the outage`);
  const p90 = quantile(waits, 0.9);
  if (p90 > 2 * LEASE_MS) world.addViolation('scenario', `jobs of other targets waited ${p90} ms (p90)`);
}
