import { monotonicMs, readEventLogs, type LogLine } from '../harness/event_log.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { LEASE_MS, LOCKED } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectLeasesKept, waitForBalancedLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

/** The lease time in this scenario. A pod keeps its leases even if a busy machine stalls for a few seconds. */
const SCENARIO_LEASE_MS = 2 * LEASE_MS;
/** The number of concurrent updates that block on a lock. It exceeds the size of the application's connection pool. */
const UPDATES = 14;
/** How many jobs the pod must finish on each lane while the application's pool is exhausted. */
const MIN_RUNS = 3;

interface Locked {
  _id: string;
  updates: number;
}

/**
 * Locks the document that the pod will try to update, by writing to it in a transaction. Returns an unlock function.
 */
async function lock(world: World): Promise<() => Promise<void>> {
  const session = await world.connection.startSession();
  session.startTransaction();
  const locked = world.connection.collection<Locked>(LOCKED.collection);
  await locked.updateOne({ _id: LOCKED.id }, { $inc: { updates: 1 } }, { session });
  return async () => {
    await session.commitTransaction();
    await session.endSession();
  };
}

/** Counts the finished runs on a lane. */
function countFinishedRuns(lines: readonly LogLine[], lane: 'fast' | 'long'): number {
  const runs = new Set(
    lines.flatMap((line) => (line.what === 'start' && line.target.startsWith(lane) ? line.run : [])),
  );
  return lines.filter((line) => line.what === 'end' && runs.has(line.run)).length;
}

async function exhaustPool(world: World, pod: PodProcess): Promise<number> {
  const unlock = await lock(world);
  const from = monotonicMs();
  pod.send({ do: 'update_locked', times: UPDATES });
  const ms = await world.wait(SCENARIO_LEASE_MS + 1_000, SCENARIO_LEASE_MS + 2_500);
  const readPodEvents = (): LogLine[] =>
    readEventLogs(world.folder).filter((line) => line.pod === pod.name && line.at > from);
  for (const lane of ['fast', 'long'] as const) {
    if (!(await until(() => countFinishedRuns(readPodEvents(), lane) >= MIN_RUNS)))
      world.addViolation('scenario', `the ${lane} lane stalled while the application's connection pool was exhausted`);
  }
  await unlock();
  const waited = (): boolean => readPodEvents().some((line) => line.what === 'business' && line.ms > SCENARIO_LEASE_MS);
  if (!(await until(waited))) world.addViolation('scenario', `no transaction of ${pod.name} waited for a connection`);
  return ms;
}

export const fullPool: Scenario = {
  name: 'full_pool',
  healthyPods: true,
  about: "blocked updates exhaust the application's connection pool for longer than a lease; the engine must continue",
  async prepare(world) {
    await world.connection.collection<Locked>(LOCKED.collection).insertOne({ _id: LOCKED.id, updates: 0 });
    // Disable `ctx.complete`, which uses the application's pool and would block. Keep the leases short, because the
    // pool must stay exhausted for longer than a lease.
    world.defaults = {
      behaviours: { complete: 0 },
      leases: { partition_ms: SCENARIO_LEASE_MS, claim_ms: SCENARIO_LEASE_MS, renew_ms: 500 },
    };
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) {
      const index = world.random.int(0, 1);
      const pod = world.alive[index]!;
      const leaseTokens = await waitForBalancedLeases(world, pod);
      const ms = await exhaustPool(world, pod);
      world.fault(`pod ${index}: the application has no free connection for ${ms} ms`);
      await expectLeasesKept(world, pod, leaseTokens);
    }
  },
};
