import { readEventLogs } from '../harness/event_log.js';
import { LEASE_MS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import type { World } from '../harness/scenario_environment.js';

const MINUTE = 60_000;
const MIN_JOBS = 20;

/** Returns the names of the jobs whose commit was acknowledged to a producer. */
const committed = (world: World): string[] =>
  readEventLogs(world.folder).flatMap((line) => (line.what === 'hook' ? line.jobs : []));

async function findMissing(world: World, names: readonly string[]): Promise<string[]> {
  const jobs = await world.connection.collection('produced').find().toArray();
  const stored = new Set(jobs.map((job) => String(job['n'])));
  return names.filter((name) => !stored.has(name));
}

export const databaseRestart: Scenario = {
  name: 'database_restart',
  about: 'the database server is killed under load, stays down for longer than a lease, and restarts on the same data',
  topologies: ['single'],
  ownServer: true,
  prepare(world) {
    world.defaults = { produce_per_s: 10 };
  },
  async run(world, length) {
    const server = world.server!;
    for (let round = 0; round < length; round++) {
      const before = await world.wait(1_500, 2_500);
      await world.waitForCommits(MIN_JOBS); // a busy machine may have committed few jobs so far
      await server.kill();
      const acknowledged = committed(world);
      const long = length > 1 && round === 0;
      const ms = await world.wait(long ? MINUTE : LEASE_MS + 200, long ? MINUTE : LEASE_MS + 1_500);
      await server.start();
      world.fault(`after ${before} ms the server is killed and stays down for ${ms} ms`);
      if (acknowledged.length < MIN_JOBS / 2)
        world.addViolation('scenario', `only ${acknowledged.length} jobs were committed before the kill`);
      const gone = await findMissing(world, acknowledged);
      if (gone.length > 0) world.addViolation('lost', `jobs committed before the kill are missing: ${gone.join(', ')}`);
    }
    await world.wait(500);
  },
};
