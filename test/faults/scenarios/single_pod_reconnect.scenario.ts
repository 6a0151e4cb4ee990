import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { runsOf } from '../harness/check_all_invariants.js';
import { readEventLogs } from '../harness/event_log.js';
import type { MongoNetwork } from '../harness/mongo_fault_proxy.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { FAST_TARGETS, isAtMostOnce, LEASE_MS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

const AT_MOST_ONCE = FAST_TARGETS.filter(isAtMostOnce);
const OUTAGE_MODES: readonly MongoNetwork[] = ['refuse', 'stall', 'hole'];

const WARM_UP_JOBS = 21;
const MORE_TRIES = 3;

const nameOf = ({ payload }: Pick<JobDoc, 'payload'>): string => (payload as { n: string }).n;

/**
 * Returns the names of the at-most-once jobs that are running and will succeed. If another pod took over their
 * partitions now, these jobs would become DEAD.
 */
async function inFlight(world: World): Promise<string[]> {
  const running = runsOf(readEventLogs(world.folder)).flatMap(({ n, ended }) => (ended ? [] : n));
  const willSucceed = { 'payload.n': { $in: running }, 'payload.behaviour': { $in: ['ok', 'slow'] } };
  return (await world.jobs.find({ ...willSucceed, target: { $in: AT_MOST_ONCE } }).toArray()).map(nameOf);
}

/**
 * Disconnects the pod from the database until its leases expire. Returns the jobs that it delivered but could not
 * record as done.
 */
async function disconnect(world: World, pod: PodProcess): Promise<string[]> {
  const network = world.random.pick(OUTAGE_MODES);
  let sent: string[] = [];
  const hasJobsInFlight = async (): Promise<boolean> => (sent = await inFlight(world)).length > 0;
  if (!(await until(hasJobsInFlight))) world.addViolation('scenario', 'no at-most-once job was in flight');
  pod.proxy.become(network);
  const ms = await world.wait(LEASE_MS + 600, LEASE_MS + 1_500);
  world.fault(`the only pod: ${network} for ${ms} ms with jobs in flight`);
  const left = await world.jobs.find({ 'payload.n': { $in: sent } }).toArray();
  const ok = new Set(runsOf(readEventLogs(world.folder)).flatMap(({ n, ended }) => (ended?.result === 'ok' ? n : [])));
  return left.map(nameOf).filter((n) => ok.has(n));
}

/**
 * After a database outage, a pod renews its expired leases if no other pod has taken them. It can then record the jobs
 * that it delivered, so none of them may become DEAD.
 */
export const ownJudgement: Scenario = {
  name: 'own_judgement',
  pods: 1,
  about:
    'the only pod is disconnected from the database until its leases expire; it must write its pending outcomes afterwards',
  prepare(world) {
    world.defaults = { handler_ms: 400, targets: [...AT_MOST_ONCE, ...AT_MOST_ONCE, ...FAST_TARGETS, ...LONG_TARGETS] };
  },
  async run(world, length) {
    const pod = world.alive[0]!;
    await world.waitForCommits(WARM_UP_JOBS);
    let found = 0;
    // The test needs a job that was delivered but not yet recorded as done. Disconnect again if there was no such job.
    for (let tries = 0; found < length && tries < length + MORE_TRIES; tries++) {
      await waitForLeases(world, pod);
      const delivered = await disconnect(world, pod);
      if (delivered.length > 0) found++;
      pod.proxy.become('pass');
      const filter = { 'payload.n': { $in: delivered } };
      await until(async () => (await world.jobs.countDocuments({ ...filter, status: 'PENDING' })) === 0);
      for (const job of await world.jobs.find(filter).toArray())
        world.addViolation(
          'dead',
          `${nameOf(job)} was delivered, but the pod did not record the success after reconnecting: ${job.status}, ${job.last_error}`,
        );
    }
    if (found < length) world.addViolation('scenario', 'the pod had no unwritten outcome when it was disconnected');
  },
};
