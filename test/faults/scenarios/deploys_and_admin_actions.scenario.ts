import { setTimeout as sleep } from 'node:timers/promises';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { runsOf } from '../harness/check_all_invariants.js';
import { monotonicMs, readEventLogs } from '../harness/event_log.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { FAST_TARGETS, LONG_TARGETS, NEW_TARGETS } from '../harness/pod_settings.js';
import { SeededRandom } from '../harness/seeded_random.js';
import type { Scenario } from '../harness/scenario.types.js';
import { ownerPattern } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

/**
 * Returns the application version for each new pod, in start order. Upgrades alternate with rollbacks. The last pod
 * runs version 2, because some jobs belong to targets that only version 2 has.
 */
const versionSequence = (length: number): number[] => [
  ...Array.from({ length: length - 1 }, () => [2, 2, 1, 1]).flat(),
  2,
  2,
  1,
  2,
];

/** Checks that a pod shut down gracefully: its runs finished, and it released all partitions and claims. */
async function expectCleanShutdown(world: World, pod: PodProcess): Promise<void> {
  const owner = ownerPattern(pod);
  const owned = await world.connection.collection('job_partitions').countDocuments({ owner });
  const claimed = await world.jobs.countDocuments({ claimed_by: owner });
  const lines = readEventLogs(world.folder).filter((line) => line.pod === pod.name);
  const open = runsOf(lines).filter(({ ended }) => !ended);
  if (owned > 0) world.addViolation('release', `${pod.name} stopped, but still owns ${owned} partitions`);
  if (claimed > 0) world.addViolation('release', `${pod.name} stopped, but still has ${claimed} claims`);
  if (open.length > 0)
    world.addViolation('release', `${pod.name} stopped while it ran ${open.map(({ n }) => n).join(', ')}`);
}

export const rollingRestart: Scenario = {
  name: 'rolling_restart',
  healthyPods: true,
  about: 'pods are upgraded one by one to a version with four more targets and one more schedule, and rolled back',
  async run(world, length) {
    for (const version of versionSequence(length)) {
      const others = world.alive;
      const old = others.find(({ settings }) => settings.version !== version) ?? others[0]!;
      await world.boot(1, { version });
      const before = await world.wait(200, 800);
      world.fault(
        `a pod of version ${version} starts, ${before} ms later one of version ${old.settings.version} stops`,
      );
      old.terminate();
      await old.ended;
      await expectCleanShutdown(world, old);
    }
    const penalized = await world.jobs.countDocuments({ target: { $in: [...NEW_TARGETS] }, crashes: { $gt: 0 } });
    if (penalized > 0)
      world.addViolation('scenario', `${penalized} jobs had a crash counted by pods that do not know their target`);
  },
};

/**
 * The scenario runs these admin actions at each level of simulated database latency. An action can have no effect, so
 * the lists repeat each action.
 */
const JOB_ACTIONS = ['retry', 'retry', 'skip', 'skip', 'cancel', 'cancel', 'cancel', 'cancel'] as const;
const TARGET_ACTIONS = ['pause', 'pause', 'resume', 'resume', 'resume'] as const;
/** Ranges for the latency that is added to each database message, in ms per direction. */
const LATENCY_RANGES = [
  [0, 15],
  [10, 40],
] as const;
/** How long to keep trying an admin action. The chosen job may change its status before the action reaches it. */
const ACTION_TIMEOUT_MS = 5_000;

type JobAction = (typeof JOB_ACTIONS)[number];
type Action = JobAction | (typeof TARGET_ACTIONS)[number];

interface ActionRequest {
  action: Action;
  /** The index of the pod that performs the action. */
  index: number;
  /** Selects the job: a relative position (0 to 1) in the list of candidates. */
  at: number;
  target: string;
}

export const admins: Scenario = {
  name: 'admins',
  healthyPods: true,
  about: 'random admin actions (retry, skip, cancel, pause, resume) run against a slow database',
  prepare(world) {
    world.defaults = { produce_per_s: 6, behaviours: { reject: 0.15 } };
  },
  async run(world, length) {
    // Draw the latencies from a separate random generator. The number of draws depends on the traffic. With the shared
    // generator, one seed would not always produce the same faults.
    const latencyRandom = new SeededRandom(`slow ${world.seed}`);
    for (let round = 0; round < length; round++) {
      for (const [from, to] of world.random.shuffle(LATENCY_RANGES)) {
        for (const { proxy } of world.pods) proxy.delayMs = () => latencyRandom.int(from, to);
        world.fault(`every database command takes ${2 * from} to ${2 * to} ms longer`);
        for (const action of world.random.shuffle<Action>([...JOB_ACTIONS, ...TARGET_ACTIONS]))
          await runRandomizedAction(world, action);
      }
    }
    for (const target of [...FAST_TARGETS, ...LONG_TARGETS]) {
      await world.alive[0]!.call({ do: 'admin', action: 'resume', subject: target });
    }
    for (const action of ['job.retry', 'job.skip', 'job.cancel', 'target.pause']) {
      const done = await world.connection.collection('job_audit').countDocuments({ action });
      if (done === 0) world.addViolation('scenario', `no ${action} took effect`);
    }
  },
};

async function runRandomizedAction(world: World, action: Action): Promise<void> {
  const index = world.random.int(0, 1);
  const at = world.random.next();
  const target = world.random.pick([...FAST_TARGETS, ...LONG_TARGETS]);
  const before = await world.wait(50, 250);
  world.fault(`after ${before} ms pod ${index}: ${action} ${action === 'pause' || action === 'resume' ? target : ''}`);
  await runAction(world, { action, index, at, target });
}

async function runAction(world: World, { action, index, at, target }: ActionRequest): Promise<void> {
  const pod = world.alive[index]!;
  if (action === 'pause' || action === 'resume') {
    await pod.call({ do: 'admin', action, subject: target });
    return;
  }
  const status = action === 'cancel' ? { $in: ['PENDING' as const, 'RUNNING' as const] } : ('DEAD' as const);
  for (const deadline = monotonicMs() + ACTION_TIMEOUT_MS; monotonicMs() < deadline; await sleep(50)) {
    const jobs = await world.jobs.find({ status, 'payload.n': { $exists: true } }, { limit: 50 }).toArray();
    const job = jobs[Math.floor(at * jobs.length)];
    if (job && (await tryJobAction(world, pod, { action, job }))) return;
  }
}

/** Runs an admin action on a job. Returns whether it took effect. */
async function tryJobAction(
  world: World,
  pod: PodProcess,
  { action, job }: { action: JobAction; job: JobDoc },
): Promise<boolean> {
  const id = job._id.toHexString();
  const { n } = job.payload as { n: string };
  world.touched.push({ id, n });
  if ((await pod.call({ do: 'admin', action, subject: id })) !== undefined) return false;
  // A cancelled job that is still running is removed only when its run ends.
  const gone = action !== 'retry' && !(await world.jobs.findOne({ _id: job._id }));
  if (gone) world.removed.push({ n, at: monotonicMs() });
  return true;
}
