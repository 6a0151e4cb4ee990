import type { MongoNetwork } from '../harness/mongo_fault_proxy.js';
import { LEASE_MS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectTakeover, waitForLeases } from '../harness/lease_wait_helpers.js';

const OUTAGE_MODES: readonly MongoNetwork[] = ['refuse', 'stall', 'hole'];
/** The minimum number of jobs to commit between two database outages. */
const MIN_JOBS_BETWEEN = 11;

/** One pod loses its database connection while the other stays connected. */
export const cutPod: Scenario = {
  name: 'cut_pod',
  about:
    'one pod is disconnected from the database (refused, stalled or black-holed) until its leases expire, then reconnects',
  async run(world, length) {
    const modes = world.random.shuffle(OUTAGE_MODES);
    let previousOutlastedLease = false;
    for (let round = 0; round < 2 * length; round++) {
      // At least one of every two outages lasts longer than the lease.
      const outlastsLease: boolean = round % 2 === 0 ? world.random.chance(0.5) : !previousOutlastedLease;
      previousOutlastedLease = outlastsLease;
      const before = await world.wait(300, 1_200);
      const index = world.random.int(0, 1);
      const pod = world.alive[index]!;
      const network = modes[round % modes.length]!;
      const leaseTokens = outlastsLease ? await waitForLeases(world, pod) : undefined;
      pod.proxy.become(network);
      const ms = await world.wait(outlastsLease ? LEASE_MS + 600 : 500, LEASE_MS + 1_500);
      if (leaseTokens) await expectTakeover(world, pod, leaseTokens);
      pod.proxy.become('pass');
      world.fault(`after ${before} ms pod ${index}: ${network} for ${ms} ms`);
    }
    await world.wait(300);
  },
};

export const databaseAway: Scenario = {
  name: 'database_away',
  about: 'the database is unavailable to all pods under load (refused, stalled or black-holed)',
  prepare(world) {
    world.defaults = { produce_per_s: 10 }; // a higher rate, because the database is down most of the time
  },
  async run(world, length) {
    for (let round = 0; round < 2 * length; round++) {
      const before = await world.wait(500, 1_500);
      await world.waitForCommits(MIN_JOBS_BETWEEN);
      const network = world.random.pick(OUTAGE_MODES);
      for (const pod of world.alive) {
        pod.proxy.become(network);
      }
      const ms = await world.wait(1_000, length > 1 ? 15_000 : LEASE_MS + 1_500);
      for (const pod of world.alive) {
        pod.proxy.become('pass');
      }
      world.fault(`after ${before} ms the database: ${network} for ${ms} ms`);
    }
    await world.wait(300);
  },
};
