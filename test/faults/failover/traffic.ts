/** Controls the load in failover scenarios. A crash point does not know its job, so an aim needs otherwise idle pods. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { WAITING } from '../harness/drain.js';
import type { PlannedRow } from '../harness/pod_settings.js';
import { until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';

const TRANSACTIONS_PER_S = 2;
const DRAIN_MS = 45_000;
/** A pod passes `after_outcome` only when it has the reply to a write that is already visible. */
const LAST_REPLY_MS = 250;
const COMMITTED = { readConcern: { level: 'majority' } } as const;
const VERSIONS_PER_KEY = 2;
const DAY_MS = 86_400_000;

/** Jobs of one target. On the fast lane each key has two versions, so that a reordering can be seen. */
export function jobsOf(target: string, count: number, rest: Partial<PlannedRow> = {}): PlannedRow[] {
  const batch = randomUUID().slice(0, 8);
  return Array.from({ length: count }, (_, index) => ({
    n: `${batch}-${index}`,
    target,
    behaviour: 'ok',
    ...(target.startsWith('fast:') && { key: `${target} ${Math.floor(index / VERSIONS_PER_KEY)}` }),
    ...(target === 'long:exclusive' && { code: 'x1' }),
    ...rest,
  }));
}

export async function enqueue(world: World, items: PlannedRow[]): Promise<void> {
  const error = await world.alive[0]!.call({ do: 'enqueue', items });
  if (error) throw new Error(`enqueue failed: ${error}`);
}

/** Every pod enqueues jobs for all targets. */
export function startTraffic(world: World): void {
  for (const pod of world.alive) pod.tell({ do: 'produce', per_s: TRANSACTIONS_PER_S });
}

/** Stops the producers and the schedule, and waits until all jobs are finished. */
export async function quiesce(world: World): Promise<void> {
  await Promise.all([setNextSlot(world, DAY_MS), ...world.alive.map((pod) => pod.call({ do: 'stop_producing' }))]);
  const unfinished = { status: WAITING.status };
  if (await until(async () => !(await world.jobs.findOne(unfinished, COMMITTED)), DRAIN_MS))
    return sleep(LAST_REPLY_MS);
  const jobs = await world.jobs.find(unfinished, { limit: 3 }).toArray();
  throw new Error(`jobs are unfinished ${DRAIN_MS} ms after "${world.faults.at(-1)}": ${JSON.stringify(jobs)}`);
}

export async function resumeSchedule(world: World): Promise<void> {
  await setNextSlot(world, 0);
  for (const pod of world.alive) pod.tell({ do: 'read_schedules' });
}

/** The schedule has a slot at every even second. */
async function setNextSlot(world: World, inMs: number): Promise<void> {
  const next_run_at = new Date(Math.ceil((Date.now() + inMs) / 2_000) * 2_000);
  await world.connection.collection('schedules').updateOne({ code: 'tick' }, { $set: { next_run_at } });
}
