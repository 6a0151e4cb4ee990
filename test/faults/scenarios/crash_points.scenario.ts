import { CRASH_POINTS, type CrashPoint } from '../../../src/common/ports/crash_points.js';
import { runsOf } from '../harness/check_all_invariants.js';
import { readEventLogs } from '../harness/event_log.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { FAST_TARGETS, LEASE_MS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { PodOverrides, World } from '../harness/scenario_environment.js';

/** The scenario starts pods that kill themselves. This is the maximum number of such pods at one time. */
const CONCURRENCY = 4;
const WAIT_TIMEOUT_MS = 40_000;
/** Time for a lease to expire, plus a few heartbeats for another pod to take over and recover the jobs. */
const TAKEOVER_MS = 2 * LEASE_MS;
const PRODUCE_PER_S = 10;
/**
 * How many busy pods the test may kill, to give other pods in-flight jobs to recover. One kill may not be enough. The
 * jobs may finish just before the kill. Or one pod may take over all jobs, and the other pods then have nothing to
 * recover.
 */
const MAX_BUSY_KILLS = 4;
const BATCH = 'fast:batch:at_most_once';
const BURST = 24;
const BURST_MS = 2_000;
const MAX_BURSTS = 30;
/** The places in the engine's code where a pod can be killed while it recovers another pod's in-flight jobs. */
const RECOVERY_POINTS: ReadonlySet<CrashPoint> = new Set(['before_judge', 'after_judge']);
/** The places in the engine's code where a pod can be killed while it releases its partitions at shutdown. */
const RELEASE_POINTS: ReadonlySet<CrashPoint> = new Set(['before_release', 'after_release']);
/** A pod rarely reaches these places in the code. So it kills itself the first time, not after several passes. */
const RARE_POINTS: ReadonlySet<CrashPoint> = new Set([
  ...RECOVERY_POINTS,
  ...RELEASE_POINTS,
  'before_slot',
  'after_slot',
]);

interface Crash {
  point: CrashPoint;
  nth: number;
}

const died = (pod: PodProcess): boolean => pod.end?.signal === 'SIGKILL';
const describeExit = ({ end, output }: PodProcess): string =>
  end ? `code ${end.code}, signal ${end.signal}\n${output.slice(-2_000)}` : 'the pod is still running';

async function crashPodAt(world: World, crash: Crash, settings: PodOverrides): Promise<void> {
  const pod = await world.start({ crash, ...settings });
  const isUp = await pod.ready(); // the pod may already kill itself during startup
  if (isUp && RELEASE_POINTS.has(crash.point)) {
    await waitForLeases(world, pod);
    pod.terminate();
  }
  await within(WAIT_TIMEOUT_MS, pod.ended);
  if (!died(pod)) world.addViolation('scenario', `no pod reached ${crash.point}: ${describeExit(pod)}`);
  if (pod.alive) pod.kill();
}

/** Returns the partition of each fast-lane job that the pod is running. */
function openPartitions(world: World, { name }: PodProcess, target?: string): number[] {
  const lines = readEventLogs(world.folder).filter(({ pod }) => pod === name);
  const open = runsOf(lines).filter((run) => !run.ended && (target === undefined || run.target === target));
  return open.flatMap(({ partition }) => partition ?? []);
}

/**
 * Whether the pod is running jobs in at least `minPartitions` partitions, including an at-most-once batch of several
 * jobs.
 */
function hasEnoughInFlight(world: World, pod: PodProcess, minPartitions: number): boolean {
  const batches = openPartitions(world, pod, BATCH);
  return new Set(openPartitions(world, pod)).size >= minPartitions && new Set(batches).size < batches.length;
}

/**
 * Enqueues bursts of jobs until the pod has enough jobs in flight. A burst has several jobs per partition, so the pod
 * sends them in batches.
 */
async function loadUntilBusy(world: World, pod: PodProcess, minPartitions: number): Promise<boolean> {
  for (let bursts = 0; bursts < MAX_BURSTS; bursts++) {
    const items = Array.from({ length: BURST }, (_, at) => {
      return { n: `${pod.name}-burst-${bursts}-${at}`, target: BATCH, behaviour: 'ok' as const };
    });
    await pod.call({ do: 'enqueue', items });
    if (await until(() => hasEnoughInFlight(world, pod, minPartitions), BURST_MS)) return true;
  }
  return false;
}

/** Kills a pod that has many jobs in flight. Each pod that takes over then kills itself while it recovers the jobs. */
async function crashDuringRecovery(world: World, crashes: readonly Crash[]): Promise<void> {
  const others = world.alive;
  const pods = await Promise.all(crashes.map((crash) => world.start({ crash })));
  await Promise.all(pods.map((pod) => pod.ready()));
  for (const other of others) other.terminate();
  await Promise.all(others.map((other) => other.ended));
  for (let deaths = 0; deaths < MAX_BUSY_KILLS && pods.some(({ alive }) => alive); deaths++) {
    const busy = await world.start({ handler_ms: 500, produce_per_s: 20, targets: FAST_TARGETS });
    await busy.ready();
    const minPartitions = pods.filter(({ alive }) => alive).length;
    if (!(await loadUntilBusy(world, busy, minPartitions)))
      world.addViolation('scenario', 'too few jobs were in flight before the kill');
    busy.kill();
    await Promise.all(pods.map((pod) => within(TAKEOVER_MS, pod.ended)));
  }
  for (const pod of pods) {
    if (!died(pod)) world.addViolation('scenario', `no pod reached ${pod.crash!.point}: ${describeExit(pod)}`);
    if (pod.alive) pod.kill();
  }
}

async function within(ms: number, end: Promise<unknown>): Promise<boolean> {
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<false>((resolve) => (timer = setTimeout(resolve, ms, false)));
  const ended = await Promise.race([end.then(() => true), timeout]);
  clearTimeout(timer);
  return ended;
}

interface CrashOptions {
  /** Workload settings for all pods. */
  workload?: World['defaults'];
  /** Additional settings for the pods that crash. */
  victims?: PodOverrides;
  /** A pod kills itself on its nth pass through the chosen place in the code. n is random, up to this value. */
  maxHits?: number;
}

/**
 * Builds a scenario in which pods kill themselves at the chosen places in the engine's code (see `CRASH_POINTS`).
 * Several such pods run at a time, and two other pods keep running.
 */
function crashesAt(
  part: string,
  chosen: readonly CrashPoint[],
  { workload = {}, victims: settings = { produce_per_s: PRODUCE_PER_S }, maxHits = 4 }: CrashOptions = {},
): Scenario {
  return {
    name: `crash_points_${part}`,
    about: `pods are killed with SIGKILL at the crash points of the "${part}" phase`,
    prepare(world) {
      world.defaults = workload;
    },
    async run(world, length) {
      const points = world.random.shuffle(chosen.flatMap((point) => Array(length).fill(point) as CrashPoint[]));
      const crashes = points.map((point): Crash => {
        const nth = RARE_POINTS.has(point) ? 1 : world.random.int(1, maxHits);
        world.fault(`SIGKILL at ${point}, on hit ${nth}`);
        return { point, nth };
      });
      const victims = crashes.filter((crash) => !RECOVERY_POINTS.has(crash.point));
      const worker = async (): Promise<void> => {
        for (let crash = victims.shift(); crash; crash = victims.shift()) await crashPodAt(world, crash, settings);
      };
      await Promise.all(Array.from({ length: CONCURRENCY }, worker));
      const inRecovery = crashes.filter((crash) => RECOVERY_POINTS.has(crash.point));
      for (let next = inRecovery.splice(0, 2); next.length > 0; next = inRecovery.splice(0, 2))
        await crashDuringRecovery(world, next);
    },
  };
}

const ENQUEUE = /insert|commit|hook|slot/;
const RUN = /mark|send|answer/;

/** Most of these targets are at-most-once, because a crash during a run is more dangerous in that delivery mode. */
const AT_MOST_ONCE_MOSTLY = [
  'fast:at_most_once',
  'fast:at_most_once',
  'fast:at_most_once',
  'fast:batch:at_most_once',
  'fast:batch:at_most_once',
  'long:at_most_once',
  'fast:at_least_once',
  'fast:batch',
  'long:at_least_once',
  'long:exclusive',
];

const pointsMatching = (chosen: RegExp): CrashPoint[] => CRASH_POINTS.filter((point) => chosen.test(point));

export const crashPoints: readonly Scenario[] = [
  crashesAt('enqueue', pointsMatching(ENQUEUE)),
  crashesAt('run', pointsMatching(RUN), { workload: { targets: AT_MOST_ONCE_MOSTLY } }),
  crashesAt(
    'hand_over',
    CRASH_POINTS.filter((point) => !ENQUEUE.test(point) && !RUN.test(point)),
  ),
  // The pods that crash generate no load, so their only commits come from `ctx.complete`, `on_end` and schedules.
  crashesAt('end', ['before_commit', 'before_commit', 'after_commit', 'after_commit'], {
    workload: { behaviours: { reject: 0.25, complete: 0.25 } },
    victims: { produce_per_s: 0 },
    maxHits: 10,
  }),
];
