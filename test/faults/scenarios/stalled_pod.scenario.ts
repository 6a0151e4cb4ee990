import type { PodProcess } from '../harness/pod_remote_control.js';
import { FAST_TARGETS, LEASE_MS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectTakeover, ownerPattern, waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

/** Whether the pod is running a long-lane job, which another pod must reclaim if this one freezes. */
const runsOnLongLane = async (world: World, pod: PodProcess): Promise<boolean> => {
  const claims = { status: 'RUNNING' as const, target: /^long:/, claimed_by: ownerPattern(pod) };
  return (await world.jobs.find(claims, { limit: 1 }).toArray()).length > 0;
};

export const frozenPod: Scenario = {
  name: 'frozen_pod',
  about: 'a pod is frozen (SIGSTOP) until another pod takes over, then resumes in the middle of its jobs',
  prepare(world) {
    // Use slow handlers, so that the pod freezes during a job and resumes while another pod is running the same job. A
    // stale write from the resumed pod would do damage at that moment. The exclusive target gets few jobs, because it
    // runs only one job at a time.
    world.defaults = {
      handler_ms: 80,
      long_handler_ms: 1_400,
      behaviours: { fail_once: 0.6 },
      targets: [...FAST_TARGETS, ...FAST_TARGETS, ...LONG_TARGETS, 'long:at_least_once', 'long:at_least_once'],
      produce_per_s: 1.5,
    };
  },
  async run(world, length) {
    for (let round = 0; round < 2 * length; round++) {
      const before = await world.wait(300, 1_500);
      const index = world.random.int(0, 1);
      const pod = world.alive[index]!;
      const leaseTokens = await waitForLeases(world, pod);
      await until(() => runsOnLongLane(world, pod));
      pod.freeze();
      const ms = await world.wait(LEASE_MS + 400, LEASE_MS + (round % 2 === 0 ? 1_200 : LEASE_MS));
      await expectTakeover(world, pod, leaseTokens);
      pod.resume();
      world.fault(`after ${before} ms pod ${index} is frozen for ${ms} ms`);
    }
    await world.wait(500);
  },
  verify(world, lines) {
    if (!lines.some(({ what }) => what === 'reclaimed'))
      world.addViolation('scenario', 'no long-lane job was reclaimed');
  },
};

/** Simulates CPU-bound work that delays all timers, lease renewals and database replies in a pod. */
export const blockedLoop: Scenario = {
  name: 'blocked_loop',
  about: 'the event loop of a pod is blocked, both briefly and for longer than a lease',
  async run(world, length) {
    for (let round = 0; round < length; round++) {
      // Block the event loop three times, and at least once for longer than the lease.
      const blocks = [
        LEASE_MS + 2_000,
        ...Array.from({ length: 2 }, () => world.random.pick([600, 1_500, LEASE_MS + 2_000])),
      ];
      for (const ms of world.random.shuffle(blocks)) {
        const before = await world.wait(200, 1_000);
        const index = world.random.int(0, 1);
        const pod = world.alive[index]!;
        const leaseTokens = ms > LEASE_MS ? await waitForLeases(world, pod) : undefined;
        pod.send({ do: 'block', ms });
        world.fault(`after ${before} ms the event loop of pod ${index} is blocked for ${ms} ms`);
        await world.wait(ms + 200);
        if (leaseTokens) await expectTakeover(world, pod, leaseTokens);
      }
    }
  },
};
