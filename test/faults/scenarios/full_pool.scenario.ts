import { machineMs, readLedgers, type LedgerLine } from '../harness/ledger.js';
import type { PodProcess } from '../harness/pod_process.js';
import { LEASE_MS, LOCKED } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectKept, shareOf, until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';

/** How long its leases last: a busy machine may stall for some seconds without losing them. */
const KEPT_MS = 2 * LEASE_MS;
/** More than a host's client has connections. */
const UPDATES = 14;
/** What the pod must run in each lane while its host waits. */
const LEAST_RUNS = 3;

interface Locked {
  _id: string;
  updates: number;
}

/** Takes the document's lock. The function that is returned gives it back. */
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

/** Rows of a lane that ran to their end. */
function ended(lines: readonly LedgerLine[], lane: 'fast' | 'long'): number {
  const runs = new Set(
    lines.flatMap((line) => (line.what === 'start' && line.target.startsWith(lane) ? line.run : [])),
  );
  return lines.filter((line) => line.what === 'end' && runs.has(line.run)).length;
}

async function fill(world: World, pod: PodProcess): Promise<number> {
  const unlock = await lock(world);
  const from = machineMs();
  pod.tell({ do: 'update_locked', times: UPDATES });
  const ms = await world.wait(KEPT_MS + 1_000, KEPT_MS + 2_500);
  const ofPod = (): LedgerLine[] => readLedgers(world.folder).filter((line) => line.pod === pod.name && line.at > from);
  for (const lane of ['fast', 'long'] as const) {
    if (!(await until(() => ended(ofPod(), lane) >= LEAST_RUNS)))
      world.violated('scenario', `the ${lane} lane stood still while the host's pool was full`);
  }
  await unlock();
  const waited = (): boolean => ofPod().some((line) => line.what === 'business' && line.ms > KEPT_MS);
  if (!(await until(waited))) world.violated('scenario', `no transaction of ${pod.name} waited for a connection`);
  return ms;
}

/** Updates of the host wait for a lock, and hold every connection of its pool. */
export const fullPool: Scenario = {
  name: 'full_pool',
  calm: true,
  about:
    "updates that wait for a lock hold every connection of a host's pool for longer than a lease; the engine goes on",
  async prepare(world) {
    await world.connection.collection<Locked>(LOCKED.collection).insertOne({ _id: LOCKED.id, updates: 0 });
    // `ctx.complete` uses the host's client, and waits with it. The pool is full for longer than a lease, so that one is not as
    // long as in other calm rounds.
    world.defaults = {
      behaviours: { complete: 0 },
      leases: { partition_ms: KEPT_MS, claim_ms: KEPT_MS, renew_ms: 500 },
    };
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) {
      const index = world.random.int(0, 1);
      const pod = world.alive[index]!;
      const terms = await shareOf(world, pod);
      const ms = await fill(world, pod);
      world.fault(`pod ${index}: its host has no free connection for ${ms} ms`);
      await expectKept(world, pod, terms);
    }
  },
};
