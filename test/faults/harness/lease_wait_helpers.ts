/** Helpers that check whether a pod kept its partition leases or lost them to another pod. */
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs } from './event_log.js';
import type { PodProcess } from './pod_remote_control.js';
import { LEASE_MS, PARTITIONS } from './pod_settings.js';
import type { World } from './scenario_environment.js';

const WAIT_TIMEOUT_MS = 20_000;
/** Timeout for a takeover. The next owner needs a few heartbeats, or more on a busy machine. */
const TAKEOVER_MS = 8 * LEASE_MS;

/** Matches the owner name that the pod writes to its partitions and claimed jobs. */
export const ownerPattern = ({ pid }: PodProcess): RegExp => new RegExp(`:${pid}:`);

export async function until(condition: () => boolean | Promise<boolean>, ms = WAIT_TIMEOUT_MS): Promise<boolean> {
  const end = monotonicMs() + ms;
  while (monotonicMs() < end) {
    if (await condition()) return true;
    await sleep(50);
  }
  return false;
}

/** Waits until the pod owns at least one partition, and returns its lease tokens. */
export async function waitForLeases(world: World, pod: PodProcess): Promise<string[]> {
  const partitions = world.connection.collection('job_partitions');
  let leaseTokens: string[] = [];
  await until(async () => {
    const owned = await partitions.find({ owner: ownerPattern(pod) }).toArray();
    leaseTokens = owned.map((doc) => String(doc['lease_token']));
    return leaseTokens.length > 0;
  });
  return leaseTokens;
}

/**
 * Waits until the pod owns half of the partitions, which means that two pods have finished rebalancing. Returns the
 * pod's lease tokens.
 */
export async function waitForBalancedLeases(world: World, pod: PodProcess): Promise<string[]> {
  let leaseTokens: string[] = [];
  const ownsHalf = async (): Promise<boolean> =>
    (leaseTokens = await waitForLeases(world, pod)).length === PARTITIONS / 2;
  if (!(await until(ownsHalf))) world.addViolation('scenario', `${pod.name} never owned half of the partitions`);
  return leaseTokens;
}

/** Records a violation if the pod has lost any of these leases. */
export async function expectLeasesKept(world: World, pod: PodProcess, leaseTokens: readonly string[]): Promise<void> {
  const current = await waitForLeases(world, pod);
  const lost = leaseTokens.filter((leaseToken) => !current.includes(leaseToken)).length;
  if (lost > 0) world.addViolation('owner', `${pod.name} unexpectedly lost ${lost} leases`);
}

/**
 * Waits until other pods have taken over these leases. Call it before the fault ends: a pod that recovers first just
 * renews its expired leases, and no takeover happens.
 */
export async function expectTakeover(world: World, pod: PodProcess, leaseTokens: readonly string[]): Promise<void> {
  const partitions = world.connection.collection('job_partitions');
  const isTakenOver = async (): Promise<boolean> =>
    (await partitions.countDocuments({ lease_token: { $in: [...leaseTokens] } })) === 0;
  if (leaseTokens.length === 0)
    world.addViolation('scenario', `${pod.name} owned no partition that could be taken over`);
  else if (!(await until(isTakenOver, TAKEOVER_MS)))
    world.addViolation('scenario', `the partitions of ${pod.name} were not taken over after its leases expired`);
}
