import { setTimeout as sleep } from 'node:timers/promises';
import type { Command, CommandMatcher } from '../harness/mongo_fault_proxy.js';
import { FAST_TARGETS, LEASE_MS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { ownerPattern, waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

const isCommand = (command: Command, name: string, collection: string): boolean =>
  command.name === name && command.collection === collection;

/** This scenario drops the replies to these write commands. Each entry recognizes a command by its content. */
export const ENGINE_WRITES: readonly CommandMatcher[] = [
  { name: 'commit', matches: ({ name }) => name === 'commitTransaction' },
  { name: 'insert', matches: (command) => isCommand(command, 'insert', 'jobs') },
  {
    name: 'claim',
    matches: (command) =>
      (isCommand(command, 'update', 'jobs') || isCommand(command, 'findAndModify', 'jobs')) &&
      command.contains('started_at') &&
      command.contains('claimed_by') &&
      !command.contains('$unset'),
  },
  {
    name: 'renew claims',
    matches: (command) =>
      isCommand(command, 'update', 'jobs') && command.contains('lease_until') && !command.contains('started_at'),
  },
  {
    name: 'renew leases',
    matches: (command) =>
      isCommand(command, 'update', 'job_partitions') &&
      !command.contains('inflight') &&
      !command.contains('lease_token'),
  },
  {
    name: 'take',
    matches: (command) =>
      isCommand(command, 'update', 'job_partitions') &&
      !command.contains('inflight') &&
      command.contains('lease_token'),
  },
  {
    name: 'mark',
    matches: (command) => isCommand(command, 'update', 'job_partitions') && command.contains('$concatArrays'),
  },
  {
    name: 'pull marks',
    matches: (command) => isCommand(command, 'update', 'job_partitions') && command.contains('$pull'),
  },
  { name: 'outcome: delete', matches: (command) => isCommand(command, 'delete', 'jobs') },
  {
    name: 'outcome: update',
    matches: (command) =>
      isCommand(command, 'update', 'jobs') && (command.contains('outcome_token') || command.contains('last_error')),
  },
  // Matches the write that advances a schedule, not the one that records a run in its history.
  { name: 'slot', matches: (command) => isCommand(command, 'update', 'schedules') && command.contains('next_run_at') },
];

/** The writes that a pod makes when it takes over a partition. */
const TAKEOVER_WRITES = ENGINE_WRITES.filter(({ name }) => name === 'take' || name === 'pull marks');
const WAIT_TIMEOUT_MS = 20_000;

/** The number of jobs that killed pods had claimed. These claims are expected to expire. */
const orphaned = new WeakMap<World, number>();

/** Kills one pod. While the other pod takes over the partitions and jobs, its proxy drops some of MongoDB's replies. */
async function killOne(world: World): Promise<void> {
  const index = world.random.int(0, 1);
  const pod = world.alive[index]!;
  await waitForLeases(world, pod);
  const others = world.alive.filter((other) => other !== pod);
  for (const { proxy } of others) for (const matcher of TAKEOVER_WRITES) proxy.loseReplies(matcher);
  pod.kill();
  world.fault(
    `pod ${index} is killed, and the other pod loses replies while it acquires partitions and removes markers`,
  );
  await pod.ended;
  await sleep(2_000); // the server may still apply commands that the pod sent before the kill
  const claims = await world.jobs.countDocuments({ status: 'RUNNING', claimed_by: ownerPattern(pod) });
  orphaned.set(world, (orphaned.get(world) ?? 0) + claims);
  await until(() => others.every(({ proxy }) => TAKEOVER_WRITES.every(({ name }) => proxy.lost.includes(name))));
  await world.boot(1);
}

/** Returns the kinds of engine writes for which the proxies have not dropped a reply yet. */
function findUndropped(world: World): CommandMatcher[] {
  const lost = new Set(world.pods.flatMap(({ proxy }) => proxy.lost));
  return ENGINE_WRITES.filter(({ name }) => !lost.has(name));
}

export const lostReplies: Scenario = {
  name: 'lost_replies',
  about:
    'MongoDB applies commits, inserts, claims, renewals and other engine writes, but the replies are lost; a pod is killed',
  prepare(world) {
    // Generate more of the jobs that a lost reply could break: jobs that finish in a transaction, and jobs that need a
    // claim.
    world.defaults = {
      // Use a longer `claim_ms`. After a lost reply, the pod must find the jobs that it claimed before their leases
      // expire, even on a busy machine.
      leases: { partition_ms: LEASE_MS, claim_ms: 2 * LEASE_MS, renew_ms: 500 },
      produce_per_s: 10,
      behaviours: { reject: 0.15, complete: 0.15, slow: 0.25 },
      targets: [...FAST_TARGETS, ...LONG_TARGETS, 'fast:at_most_once', 'long:at_most_once', 'long:at_least_once'],
    };
  },
  async run(world, length) {
    for (let round = 0; round < 2 * length; round++) {
      for (const matcher of world.random.shuffle(ENGINE_WRITES)) {
        const index = world.random.int(0, 1);
        const times = world.random.int(1, 3);
        world.alive[index]!.proxy.loseReplies(matcher, times);
        const ms = await world.wait(150, 450);
        world.fault(`pod ${index} loses ${times} replies of ${matcher.name}, followed by a pause of ${ms} ms`);
      }
      if (round % 2 === 0) await killOne(world);
    }
    // Some kinds of writes may have had no reply dropped so far. Drop their next reply on every pod, and wait for that.
    for (const matcher of findUndropped(world)) for (const { proxy } of world.alive) proxy.loseReplies(matcher);
    await until(() => findUndropped(world).length === 0, WAIT_TIMEOUT_MS);
    for (const { name } of findUndropped(world)) world.addViolation('scenario', `no reply of ${name} was lost`);
  },
  /**
   * Checks that only the claims of killed pods expired. No pod is frozen in this scenario, so a live pod's claim can
   * expire only if the pod lost track of it after a dropped reply.
   */
  verify(world, lines) {
    const reclaimed = lines.reduce((sum, line) => sum + (line.what === 'reclaimed' ? line.jobs : 0), 0);
    const allowed = orphaned.get(world) ?? 0;
    if (reclaimed > allowed) world.addViolation('scenario', `${reclaimed - allowed} claims of live pods expired`);
  },
};
