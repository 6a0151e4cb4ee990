/** Checks that a fault had its effect: what the pod owned before must have gone to a new term. */
import { setTimeout as sleep } from 'node:timers/promises';
import { machineMs } from './ledger.js';
import type { PodProcess } from './pod_process.js';
import { LEASE_MS, PARTITIONS } from './pod_settings.js';
import type { World } from './world.js';

const PATIENCE_MS = 20_000;
/** The next owner needs a few heartbeats, and on a busy machine more. Who wrongly keeps a term keeps it for longer. */
const TAKEOVER_MS = 8 * LEASE_MS;

/** Matches the names under which a pod owns partitions and claims rows. */
export const namesOf = ({ pid }: PodProcess): RegExp => new RegExp(`:${pid}:`);

export async function until(holds: () => boolean | Promise<boolean>, ms = PATIENCE_MS): Promise<boolean> {
  const end = machineMs() + ms;
  while (machineMs() < end) {
    if (await holds()) return true;
    await sleep(50);
  }
  return false;
}

/** Tokens of the pod's terms; waits until the pod has its share of the partitions. */
export async function termsOf(world: World, pod: PodProcess): Promise<string[]> {
  const partitions = world.connection.collection('job_partitions');
  let terms: string[] = [];
  await until(async () => {
    const owned = await partitions.find({ owner: namesOf(pod) }).toArray();
    terms = owned.map((row) => String(row['lease_token']));
    return terms.length > 0;
  });
  return terms;
}

/** As `termsOf`, once the pod has its whole share of two pods: until then partitions change hands in order. */
export async function shareOf(world: World, pod: PodProcess): Promise<string[]> {
  let terms: string[] = [];
  const whole = async (): Promise<boolean> => (terms = await termsOf(world, pod)).length === PARTITIONS / 2;
  if (!(await until(whole))) world.violated('scenario', `${pod.name} never had its share`);
  return terms;
}

/** Notes a violation if one of these terms has ended, though nothing was done to the pod. */
export async function expectKept(world: World, pod: PodProcess, terms: readonly string[]): Promise<void> {
  const left = await termsOf(world, pod);
  const lost = terms.filter((term) => !left.includes(term)).length;
  if (lost > 0) world.violated('owner', `${pod.name} lost ${lost} leases though nothing was done to it`);
}

/** Waits until other pods have taken over these terms. A pod that returns before then renews its expired leases. */
export async function expectTakeover(world: World, pod: PodProcess, terms: readonly string[]): Promise<void> {
  const partitions = world.connection.collection('job_partitions');
  const over = async (): Promise<boolean> =>
    (await partitions.countDocuments({ lease_token: { $in: [...terms] } })) === 0;
  if (terms.length === 0) world.violated('scenario', `${pod.name} owned nothing that could be taken over`);
  else if (!(await until(over, TAKEOVER_MS))) world.violated('scenario', `${pod.name} kept its terms past its lease`);
}
