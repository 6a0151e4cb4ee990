import { setTimeout as sleep } from 'node:timers/promises';
import { runsOf } from '../harness/check_all_invariants.js';
import type { PartitionDoc } from '../../../src/jobs/store/jobs.schema.js';
import { monotonicMs, readEventLogs } from '../harness/event_log.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import { isNew, LEASE_MS, NEW_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectTakeover, ownerPattern, waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { PodOverrides, World } from '../harness/scenario_environment.js';

const FAST_MS = 700;
const LONG_MS = 1_400;
/** The test kills the pod only if its running jobs have at least this much time left, so that none finishes first. */
const MARGIN_MS = 200;
/** Time for the server to apply commands that a pod sent just before it was killed. */
const LATE_MS = 1_500;
/** How many jobs to enqueue at once per fast-lane target: enough that some go to the upgraded pod's partitions. */
const WAVE = 12;
const WAVE_MS = 3_000;
const MAX_WAVES = 8;

/**
 * Settings of the first pod that runs version 2 of the application. This pod enqueues jobs only for the targets that
 * are new in version 2. Its handlers are slow.
 */
const UPGRADED_POD: PodOverrides = {
  version: 2,
  targets: NEW_TARGETS,
  produce_per_s: 12,
  handler_ms: FAST_MS,
  long_handler_ms: LONG_MS,
};

/** The unfinished work of a killed pod, for targets that only version 2 of the application has. */
interface OrphanedWork {
  /** The names of the jobs that were running when the pod was killed. */
  jobs: string[];
  markers: string[];
  claims: string[];
  /** How many of the interrupted jobs were already DEAD or had `crashes > 0` right after the pod was killed. */
  penalized: number;
}

const openRuns = (world: World, { name }: PodProcess): { n: string; target: string; at: number }[] =>
  runsOf(readEventLogs(world.folder)).filter((run) => run.pod === name && !run.ended && isNew(run.target));

/** Whether the pod is running a job of every target that version 2 adds, and none of these jobs is about to finish. */
function isRunningAllNewTargets(world: World, pod: PodProcess): boolean {
  const lasting = openRuns(world, pod).filter(({ at, target }) => {
    const ms = target.startsWith('fast:') ? FAST_MS : LONG_MS;
    return monotonicMs() - at < ms - MARGIN_MS;
  });
  return NEW_TARGETS.every((target) => lasting.some((run) => run.target === target));
}

/**
 * Enqueues bursts of jobs until the pod is running jobs of all version 2 targets at the same time. The pod owns few
 * partitions, so this rarely happens by chance.
 */
async function loadUntilBusy(world: World, pod: PodProcess): Promise<void> {
  for (let wave = 1; wave <= MAX_WAVES; wave++) {
    const items = NEW_TARGETS.flatMap((target) =>
      Array.from({ length: target.startsWith('fast:') ? WAVE : 1 }, (_, index) => {
        return { n: `${pod.name}-wave-${wave}-${target}-${index}`, target, behaviour: 'ok' as const };
      }),
    );
    const failed = await pod.call({ do: 'enqueue', items });
    if (failed) world.addViolation('scenario', `enqueue failed: ${failed}`);
    if (await until(() => isRunningAllNewTargets(world, pod), WAVE_MS)) return;
  }
}

const partitionsOf = (world: World) => world.connection.collection<PartitionDoc>('job_partitions');

const countCrashedOrDead = (world: World, jobs: readonly string[]): Promise<number> =>
  world.jobs.countDocuments({ 'payload.n': { $in: [...jobs] }, $or: [{ crashes: { $gt: 0 } }, { status: 'DEAD' }] });

async function readMarkers(world: World): Promise<string[]> {
  const partitions = await partitionsOf(world).find().toArray();
  return partitions.flatMap(({ inflight }) => inflight.flatMap(({ target, token }) => (isNew(target) ? token : [])));
}

async function findOrphanedWork(world: World, pod: PodProcess): Promise<OrphanedWork> {
  const open = openRuns(world, pod);
  for (const target of NEW_TARGETS) {
    if (!open.some((run) => run.target === target)) world.addViolation('scenario', `no job of ${target} was in flight`);
  }
  const running = await world.jobs.find({ status: 'RUNNING', claimed_by: ownerPattern(pod) }).toArray();
  const jobs = open.map(({ n }) => n);
  return {
    jobs,
    markers: await readMarkers(world),
    claims: running.flatMap(({ target, claim_token }) => (isNew(target) && claim_token ? claim_token : [])),
    penalized: await countCrashedOrDead(world, jobs),
  };
}

/**
 * Checks that the version 1 pods did not recover the killed pod's jobs. Those pods do not know the jobs' targets or
 * delivery modes. So the jobs must stay claimed or recorded as in flight, and their `crashes` counters must not change.
 */
async function expectUntouched(
  world: World,
  when: string,
  { jobs, markers, claims, penalized }: OrphanedWork,
): Promise<void> {
  const stored = new Set(await readMarkers(world));
  const pulled = markers.filter((token) => !stored.has(token)).length;
  // Jobs that were claimed together share a token, so also filter by target.
  const claim = { status: 'RUNNING' as const, target: { $in: [...NEW_TARGETS] }, claim_token: { $in: claims } };
  const claimed = await world.jobs.countDocuments(claim);
  const more = (await countCrashedOrDead(world, jobs)) - penalized;
  if (pulled > 0)
    world.addViolation('scenario', `${when}: ${pulled} of ${markers.length} in-flight markers were removed`);
  if (claimed < claims.length)
    world.addViolation('scenario', `${when}: only ${claimed} of ${claims.length} jobs are still claimed`);
  if (more > 0)
    world.addViolation(
      'scenario',
      `${when}: ${more} jobs had a crash counted or were made DEAD by pods that do not know their target`,
    );
}

/**
 * Waits until the killed pod's jobs are recovered: they are no longer claimed or recorded as in flight. The shared
 * invariant checks verify the outcomes of these jobs later.
 */
async function expectRecovered(world: World, { markers, claims }: OrphanedWork): Promise<void> {
  const recovered = await until(async () => {
    const markerCount = await partitionsOf(world).countDocuments({ 'inflight.token': { $in: markers } });
    return markerCount + (await world.jobs.countDocuments({ claim_token: { $in: claims } })) === 0;
  });
  if (!recovered) world.addViolation('scenario', 'the in-flight jobs of the killed pod were not recovered');
}

async function stop(pods: readonly PodProcess[]): Promise<void> {
  for (const pod of pods) pod.terminate();
  await Promise.all(pods.map((pod) => pod.ended));
}

/** Kills the first upgraded pod. For a while, no running pod knows the targets of its in-flight jobs. */
async function crash(world: World): Promise<void> {
  const [one, other] = world.alive as [PodProcess, PodProcess];
  const [first] = (await world.boot(1, UPGRADED_POD)) as [PodProcess];
  const before = await world.wait(300, 1_200);
  const leaseTokens = await waitForLeases(world, first);
  await loadUntilBusy(world, first);
  first.kill();
  await first.ended;
  await sleep(LATE_MS);
  const orphaned = await findOrphanedWork(world, first);
  const alone = await world.wait(LEASE_MS + 500, LEASE_MS + 1_500);
  world.fault(`${before} ms after its start a pod of version 2 is killed; ${alone} ms later one of version 1 stops`);
  await expectTakeover(world, first, leaseTokens);
  await expectUntouched(world, 'after the takeover', orphaned);
  await stop([one]);
  await expectUntouched(world, 'after a graceful shutdown', orphaned);
  await world.boot(1, { version: 2 });
  await stop([other]);
  await world.boot(1, { version: 2 });
  await expectRecovered(world, orphaned);
}

export const versionCrash: Scenario = {
  name: 'version_crash',
  about: 'the only upgraded pod is killed; old pods that do not know its targets take over and then shut down',
  async run(world, length) {
    await crash(world);
    for (let round = 1; round < length; round++) {
      const newer = world.alive;
      await world.boot(2);
      await stop(newer);
      await crash(world);
    }
  },
};
