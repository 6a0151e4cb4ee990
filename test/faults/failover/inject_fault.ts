/** Pauses a pod at a chosen place in the engine's code (a crash point), and injects one replica set fault. */
import type { ReplicaSet } from '../../support/cluster/replica_set.js';
import type { Server } from '../../support/cluster/mongo_process.js';
import { Breakpoint } from '../harness/pause_at_crash_point.js';
import { monotonicMs, readEventLogs } from '../harness/event_log.js';
import type { World } from '../harness/scenario_environment.js';
import { isHit, stepOf, type InjectionPoint } from './plan_when_to_inject.js';
import { reachPoint } from './reach_crash_point.js';
import { quiesce, startTraffic } from './generate_job_traffic.js';

export interface FaultContext {
  readonly world: World;
  readonly set: ReplicaSet;
  /** The primary before the fault. */
  readonly primary: Server;
}

export interface Fault {
  readonly name: string;
  /** Runs before the test sets the breakpoint that pauses the pod. No job may be due when it returns. */
  prepare?(context: FaultContext): Promise<void>;
  /** Runs while the pod is paused. */
  begin(context: FaultContext): Promise<unknown> | void;
  /**
   * Runs after the pod has resumed, while new jobs are being enqueued. Restores all replica set members. Throws if the
   * fault had no effect.
   */
  finish(context: FaultContext): Promise<unknown>;
}

const MAX_ATTEMPTS = 3;

/**
 * Injects the fault while a job of `injection.target` is paused at `injection.point`. If a job of another target got
 * there first, tries again. Records the fault only if the right job was paused and the fault had an effect.
 */
export async function injectAt(world: World, fault: Fault, injection: InjectionPoint): Promise<void> {
  const text = `${fault.name} on ${setFor(world, injection).name} at ${injection.point} of ${injection.target}`;
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++)
    if (isHit(injection, await inject(world, fault, injection))) return world.fault(text);
  throw new Error(`${text}: another job reached the point first in ${MAX_ATTEMPTS} attempts`);
}

/**
 * Pauses a pod at `injection.point` and injects the fault once. Returns the targets of the jobs that started between
 * setting the breakpoint and pausing the pod.
 */
async function inject(world: World, fault: Fault, injection: InjectionPoint): Promise<string[]> {
  await quiesce(world);
  const set = setFor(world, injection);
  const context = { world, set, primary: await set.healthy() };
  await fault.prepare?.(context);

  const breakpoint = new Breakpoint(world.folder, injection.point);
  const armedAt = monotonicMs();
  let pausedAt: number;
  let cleanUp: () => Promise<unknown>;
  try {
    cleanUp = await reachPoint(world, injection, breakpoint);
    pausedAt = monotonicMs();
    if ((await set.primary()) !== context.primary) throw new Error(`unplanned election before ${injection.point}`);
    await fault.begin(context);
  } finally {
    breakpoint.release();
  }

  startTraffic(world);
  await fault.finish(context);
  await set.healthy();
  await cleanUp();
  return readEventLogs(world.folder).flatMap((line) =>
    line.what === 'start' && line.at > armedAt && line.at < pausedAt ? line.target : [],
  );
}

/**
 * Returns the replica set that the pod writes to in this step. `mark` and `release` write a partition document, and the
 * other steps write the job.
 */
function setFor({ cluster }: World, { point, target }: InjectionPoint): ReplicaSet {
  const { sets, chunks } = cluster!;
  return sets[chunks && !['mark', 'release'].includes(stepOf(point)) ? chunks.shardOf(target) : 0]!;
}
