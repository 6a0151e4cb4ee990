/** Makes a pod reach a chosen place in the engine's code (a crash point) while only the jobs of one target are due. */
import type { Breakpoint } from '../harness/pause_at_crash_point.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { LEASE_MS, PARTITIONS } from '../harness/pod_settings.js';
import { waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';
import { stepOf, type InjectionPoint } from './plan_when_to_inject.js';
import { enqueue, jobsOf, resumeSchedule } from './generate_job_traffic.js';

const TIMEOUT_MS = 30_000;
const BURST_INTERVAL_MS = 500;

/**
 * Enqueues jobs or starts an extra pod, so that some pod reaches `injection.point`. Resolves when a pod is paused
 * there. The returned cleanup function waits for the pending enqueue calls and stops the extra pod.
 */
export async function reachPoint(
  world: World,
  injection: InjectionPoint,
  breakpoint: Breakpoint,
): Promise<() => Promise<unknown>> {
  const step = stepOf(injection.point);
  const pending: Promise<unknown>[] = [];
  // The failover may make this enqueue fail. That is harmless, because the invariant checks cover only committed jobs.
  const burst = (): void =>
    void pending.push(world.alive[0]!.call({ do: 'enqueue', items: jobsOf(injection.target, injection.jobs ?? 4) }));
  let extra: PodProcess | undefined;

  breakpoint.arm();
  if (step === 'slot') await resumeSchedule(world);
  else if (step === 'judge') await leaveJobInFlight(world, injection.target);
  else if (step === 'release')
    extra = await world.start({ produce_per_s: 0 }); // a new pod makes the other pods release partitions
  else burst();

  const bursts = extra && setInterval(burst, BURST_INTERVAL_MS);
  const reached = await breakpoint.reached(TIMEOUT_MS);
  clearInterval(bursts);
  if (!reached) throw new Error(`no pod reached ${injection.point} of ${injection.target} within ${TIMEOUT_MS} ms`);
  return () => Promise.all([...pending, extra && stop(world, extra)]);
}

/**
 * Starts an extra pod that crashes right after it sends a job. That pod has short leases, so the other pods soon take
 * over its partitions and recover the job.
 */
async function leaveJobInFlight(world: World, target: string): Promise<void> {
  const leases = { ...world.defaults.leases!, partition_ms: LEASE_MS };
  const pod = await world.start({ crash: { point: 'after_send', nth: 1 }, produce_per_s: 0, leases });
  await world.up(pod);
  await waitForLeases(world, pod);
  await until(async () => {
    await enqueue(world, jobsOf(target, 4 * PARTITIONS));
    return until(() => !pod.alive, LEASE_MS);
  });
}

async function stop(world: World, pod: PodProcess): Promise<void> {
  await world.up(pod);
  pod.terminate();
  await pod.ended;
}
