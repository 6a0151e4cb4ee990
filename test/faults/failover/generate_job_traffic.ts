/**
 * Controls the load in failover scenarios. A breakpoint in the engine's code pauses the first job that reaches it. So
 * if a fault is meant for one target, no jobs of other targets may be running.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { WAITING } from '../harness/drain_queue.js';
import type { PlannedJob } from '../harness/pod_settings.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

const TRANSACTIONS_PER_S = 2;
const DRAIN_MS = 45_000;
/**
 * Extra wait after the last job has finished. The test may see a job's outcome in the database before the pod gets the
 * reply to that write. The pod would then still run into a new `after_outcome` breakpoint.
 */
const LAST_REPLY_MS = 250;
const COMMITTED = { readConcern: { level: 'majority' } } as const;
const VERSIONS_PER_KEY = 2;
const DAY_MS = 86_400_000;

/** Plans jobs for one target. On the fast lane each key gets two versions, so that a reordering can be detected. */
export function jobsOf(target: string, count: number, rest: Partial<PlannedJob> = {}): PlannedJob[] {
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

export async function enqueue(world: World, items: PlannedJob[]): Promise<void> {
  const error = await world.alive[0]!.call({ do: 'enqueue', items });
  if (error) throw new Error(`enqueue failed: ${error}`);
}

/** Makes every pod enqueue jobs for all targets. */
export function startTraffic(world: World): void {
  for (const pod of world.alive) pod.send({ do: 'produce', per_s: TRANSACTIONS_PER_S });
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
  for (const pod of world.alive) pod.send({ do: 'read_schedules' });
}

/** Sets the next run of the `tick` schedule, rounded up to an even second to match its cron expression. */
async function setNextSlot(world: World, inMs: number): Promise<void> {
  const next_run_at = new Date(Math.ceil((Date.now() + inMs) / 2_000) * 2_000);
  await world.connection.collection('schedules').updateOne({ code: 'tick' }, { $set: { next_run_at } });
}
