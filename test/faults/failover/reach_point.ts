/** Makes a pod reach a crash point while only jobs of the aim's target are due. */
import type { Breakpoint } from '../harness/breakpoint.js';
import type { PodProcess } from '../harness/pod_process.js';
import { LEASE_MS, PARTITIONS } from '../harness/pod_settings.js';
import { termsOf, until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';
import { stepOf, type Aim } from './aims.js';
import { enqueue, jobsOf, resumeSchedule } from './traffic.js';

const TIMEOUT_MS = 30_000;
const BURST_INTERVAL_MS = 500;

/** Resolves while a pod is paused at the point. The result waits for the enqueues and stops any extra pod. */
export async function reachPoint(world: World, aim: Aim, breakpoint: Breakpoint): Promise<() => Promise<unknown>> {
  const step = stepOf(aim.point);
  const pending: Promise<unknown>[] = [];
  // An enqueue may fail in the failover. The invariants only cover transactions that committed.
  const burst = (): void =>
    void pending.push(world.alive[0]!.call({ do: 'enqueue', items: jobsOf(aim.target, aim.jobs ?? 4) }));
  let extra: PodProcess | undefined;

  breakpoint.arm();
  if (step === 'slot') await resumeSchedule(world);
  else if (step === 'judge') await leaveJobInFlight(world, aim.target);
  else if (step === 'release')
    extra = await world.start({ produce_per_s: 0 }); // the others release its share
  else burst();

  const bursts = extra && setInterval(burst, BURST_INTERVAL_MS);
  const reached = await breakpoint.reached(TIMEOUT_MS);
  clearInterval(bursts);
  if (!reached) throw new Error(`no pod reached ${aim.point} of ${aim.target} within ${TIMEOUT_MS} ms`);
  return () => Promise.all([...pending, extra && stop(world, extra)]);
}

/** Recovery needs a dead owner: an extra pod with a short lease dies right after a send. */
async function leaveJobInFlight(world: World, target: string): Promise<void> {
  const leases = { ...world.defaults.leases!, partition_ms: LEASE_MS };
  const pod = await world.start({ crash: { point: 'after_send', nth: 1 }, produce_per_s: 0, leases });
  await world.up(pod);
  await termsOf(world, pod);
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
