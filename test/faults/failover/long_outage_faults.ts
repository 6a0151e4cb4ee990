/** Faults during which MongoDB does not respond for a long time. Jobs of both lanes become due meanwhile. */
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonicMs, readEventLogs } from '../harness/event_log.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';
import type { Fault, FaultContext } from './inject_fault.js';
import { enqueue, jobsOf } from './generate_job_traffic.js';

const LANES = ['fast', 'long'];
const MAJORITY = { w: 'majority', wtimeout: 30_000 };
const DUE_IN_MS = 3_000;
const MAX_RESUME_MS = 5_000;
/** How long the replica set has no majority. This exceeds the engine's command timeout plus one partition lease. */
const NO_MAJORITY_MS = 110_000;

const enqueueDelayed = ({ world }: FaultContext): Promise<void> =>
  enqueue(
    world,
    LANES.flatMap((lane) => jobsOf(`${lane}:at_most_once`, 20, { delay_ms: DUE_IN_MS })).map(
      ({ key: _, ...job }) => job,
    ),
  );

/** Freezes the primary, whose sockets stay open. The other members elect a new primary after the election timeout. */
export const freeze: Fault = {
  name: 'primary freeze',
  prepare: enqueueDelayed,
  begin: ({ primary }) => primary.freeze(),
  async finish({ world, set, primary }) {
    try {
      const successor = await set.primary();
      const elected = monotonicMs();
      // Wait for a majority write. The remaining secondary may keep trying to replicate from the frozen member for
      // another 7 s, and no client can commit a write until then.
      await successor.command({ appendOplogNote: 1, data: { elected: true }, writeConcern: MAJORITY });
      await Promise.all(LANES.map((lane) => expectResumed(world, lane, elected)));
    } finally {
      primary.thaw();
    }
    await until(async () => (await set.primary()) !== primary);
  },
};

async function expectResumed(world: World, lane: string, elected: number): Promise<void> {
  const started = (): boolean =>
    readEventLogs(world.folder).some(
      (line) => line.what === 'start' && line.at > elected && line.target.startsWith(`${lane}:`),
    );
  if (!(await until(started, MAX_RESUME_MS)))
    world.addViolation(
      'drain',
      `no job started on the ${lane} lane within ${MAX_RESUME_MS} ms of the first majority write`,
    );
}

/**
 * Kills the secondaries. With an arbiter, the primary keeps its role and applies writes that it cannot acknowledge.
 * Without an arbiter, it steps down.
 */
export const loseMajority: Fault = {
  name: 'lost majority',
  prepare: enqueueDelayed,
  begin: ({ set, primary }) => Promise.all(set.secondaries(primary).map((member) => member.kill())),
  async finish({ set, primary }) {
    await sleep(NO_MAJORITY_MS);
    await Promise.all(set.secondaries(primary).map((member) => member.start()));
  },
};
