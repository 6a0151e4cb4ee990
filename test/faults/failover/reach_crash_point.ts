/** Makes a pod reach a crash point while only jobs of one target are due. */
import type { Breakpoint } from '../harness/pause_at_crash_point.js';
import type { PodProcess } from '../harness/pod_process.js';
import { LEASE_MS, PARTITIONS } from '../harness/pod_settings.js';
import { waitForLeases, until } from '../harness/lease_takeover.js';
import type { World } from '../harness/scenario_environment.js';
import { stepOf, type InjectionPoint } from './injection_points.js';
import { enqueue, jobsOf, resumeSchedule } from './traffic.js';

const TIMEOUT_MS = 30_000;
const BURST_INTERVAL_MS = 500;

/**
 * Resolves when a pod is paused at the crash point. Returns a cleanup function that awaits the enqueues and stops any
 * extra pod.
 */
export async function reachPoint(
  world: World,
  injection: InjectionPoint,
  breakpoint: Breakpoint,
): Promise<() => Promise<unknown>> {
  const step = stepOf(injection.point);
  const pending: Promise<unknown>[] = [];
  // An enqueue may fail in the failover. The invariants only cover transactions that committed.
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
 * Makes the pods recover an in-flight job after a takeover. To do so, starts an extra pod that has a short lease and
 * crashes right after it sends a job.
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
