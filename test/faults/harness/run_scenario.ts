/**
 * Runs a scenario once. One such run is called a round, and has these steps:
 * 1. Start the pods.
 * 2. Inject the faults, then remove them.
 * 3. Drain the queue and stop the pods.
 * 4. Check the invariants and clean up.
 *
 * If a step throws, the round fails. It still continues, so that the logs and data of a rare failure are saved.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster, type Cluster } from './start_mongo_cluster.js';
import { findUnsentDeadJobs } from './find_undelivered_dead_jobs.js';
import { drain, waitForPartitionOwners, type Drained } from './drain_queue.js';
import { RestartableMongod } from './restartable_mongod.js';
import { collectEvidence, collectPartialEvidence } from './collect_scenario_run_data.js';
import { checkInvariants, runsOf, type Evidence, type Violation } from './check_all_invariants.js';
import { kindsWithout, missingKinds } from './check_all_job_kinds_ran.js';
import { monotonicMs } from './event_log.js';
import { hashCodeUnderTest } from '../../support/compile_for_child_processes.js';
import { Sampler } from './invalid_state_detector.js';
import type { RoundReport, Scenario } from './scenario.types.js';
import { until } from './lease_wait_helpers.js';
import { topologiesOf, type Topology } from './mongo_topologies.js';
import { World } from './scenario_environment.js';

const STOP_MS = 20_000;
/** How long to wait until a job has been enqueued for each lane and delivery mode. This usually takes under 2 s. */
const LOAD_MS = 10_000;
/** A scenario run must enqueue more jobs than this. With fewer, its checks would prove little. */
export const MIN_JOBS = 20;
/** A scenario run must check the database for invalid states more often than this. Otherwise it could miss them. */
const MIN_SAMPLES_PER_S = 1;

interface Round {
  scenario: Scenario;
  seed: string;
  length: number;
  topology: Topology;
}

/** Runs the scenario once and returns its report. Throws only if the database or another resource cannot be set up. */
export async function runRound(
  scenario: Scenario,
  seed: string,
  length = 1,
  topology = topologiesOf(scenario)[0]!,
): Promise<RoundReport> {
  const cluster = topology === 'single' ? undefined : await startCluster(topology, scenario.failovers ?? false);
  try {
    return await runOn(cluster, { scenario, seed, length, topology });
  } finally {
    await cluster?.close();
  }
}

async function runOn(cluster: Cluster | undefined, round: Round): Promise<RoundReport> {
  const { scenario, seed, length } = round;
  const startedAt = monotonicMs();
  const world = await World.open(
    `${scenario.name} ${seed}`,
    scenario.ownServer ? await RestartableMongod.open() : undefined,
    cluster,
  );
  const sampler = new Sampler(world.connection, world.locks);
  try {
    world.healthyPods = scenario.healthyPods ?? false;
    await scenario.prepare?.(world);
    const drained = await injectAndRecover(world, sampler, scenario, length);
    await runRoundStep(world, 'scenario', 'stop', () => stopAll(world));
    await runRoundStep(world, 'scenario', 'final sample', () => sampler.stop());
    const evidence = await collectAndCheck(world, sampler, scenario, startedAt);
    const violations = world.violations;
    if (violations.length > 0) world.saveEvidence(violations, evidence);
    return buildReport({ ...round, world, evidence, drained, sampleCount: sampler.sampleCount, startedAt });
  } finally {
    await scenario.release?.(world);
    await sampler.stop().catch(() => undefined);
    await world.close();
  }
}

/**
 * Starts the pods, injects the faults, removes the faults and drains the queue. Returns undefined if restarting the
 * pods or draining the queue throws.
 */
async function injectAndRecover(
  world: World,
  sampler: Sampler,
  scenario: Scenario,
  length: number,
): Promise<Drained | undefined> {
  const pods = scenario.pods ?? 2;
  sampler.start();
  const up = await runRoundStep(world, 'died', 'boot', () => world.boot(pods));
  if (up && pods > 0) await runRoundStep(world, 'scenario', 'wait for load', () => waitForLoad(world, scenario));
  if (up) await runRoundStep(world, 'scenario', 'run', () => scenario.run(world, length));
  if (!(await runRoundStep(world, 'died', 'heal', () => world.heal(pods)))) return undefined;
  for (const pod of world.alive) pod.send({ do: 'produce', per_s: 0 });
  let drained: Drained | undefined;
  await runRoundStep(world, 'scenario', 'drain', async () => void (drained = await drain(world, length)));
  await runRoundStep(world, 'scenario', 'wait for partition owners', () => waitForPartitionOwners(world));
  return drained;
}

/**
 * Waits until each lane has jobs of each delivery mode, so that the faults affect every kind of job. A timeout is not
 * an error here, because a later check reports any kind of job that never ran.
 */
async function waitForLoad(world: World, { kinds }: Scenario): Promise<void> {
  const produced = world.connection.collection<{ target: string }>('produced');
  const all = async (): Promise<boolean> => {
    const jobs = await produced.find({}, { projection: { target: 1 } }).toArray();
    return (
      kindsWithout(
        jobs.map(({ target }) => target),
        kinds,
      ).length === 0
    );
  };
  await until(all, LOAD_MS);
}

/** Runs one step of a scenario run. If the step throws, records a violation and returns false. */
export async function runRoundStep(
  world: Pick<World, 'addViolation'>,
  invariant: Violation['invariant'],
  step: string,
  act: () => unknown,
): Promise<boolean> {
  try {
    await act();
    return true;
  } catch (error) {
    world.addViolation(invariant, `${step}: ${error instanceof Error ? error.stack : String(error)}`);
    return false;
  }
}

/** Collects the evidence, runs all checks and adds their results to `world.violations`. */
async function collectAndCheck(
  world: World,
  sampler: Sampler,
  scenario: Scenario,
  startedAt: number,
): Promise<Evidence> {
  const seconds = (monotonicMs() - startedAt) / 1_000;
  let evidence: Evidence | undefined;
  await runRoundStep(
    world,
    'scenario',
    'collect evidence',
    async () => void (evidence = await collectEvidence(world, sampler, scenario)),
  );
  if (!evidence) return collectPartialEvidence(world, sampler, scenario);
  const { lines, produced } = evidence;
  await runRoundStep(world, 'scenario', 'verify', () => scenario.verify?.(world, lines));
  world.violations.push(...checkInvariants(evidence), ...missingKinds(lines, scenario.kinds));
  world.violations.push(...checkMinimumActivity(produced.length, sampler, seconds));
  for (const [problem, document] of sampler.found) world.addViolation('state', `${problem}: ${document}`);
  return evidence;
}

export function checkMinimumActivity(
  jobs: number,
  { sampleCount, failure }: Pick<Sampler, 'sampleCount' | 'failure'>,
  seconds: number,
): Violation[] {
  const why = failure === undefined ? '' : `: ${failure}`;
  return [
    ...(jobs > MIN_JOBS ? [] : [{ invariant: 'scenario' as const, text: `only ${jobs} jobs were enqueued` }]),
    ...(sampleCount > MIN_SAMPLES_PER_S * seconds
      ? []
      : [
          {
            invariant: 'scenario' as const,
            text: `only ${sampleCount} database samples in ${Math.round(seconds)} s${why}`,
          },
        ]),
  ];
}

async function stopAll(world: World): Promise<void> {
  const alive = world.pods.filter((pod) => pod.alive);
  for (const pod of alive) pod.terminate();
  const timeout = sleep(STOP_MS, 'late', { ref: false });
  const ends = Promise.all(alive.map((pod) => pod.ended));
  if ((await Promise.race([ends, timeout])) === 'late') {
    for (const pod of alive.filter((each) => each.alive)) {
      world.addViolation('died', `${pod.name} did not stop within ${STOP_MS} ms:\n${pod.output.slice(-2_000)}`);
      pod.kill();
    }
    await ends;
  }
}

function buildReport(
  found: Round & {
    world: World;
    evidence: Evidence;
    drained: Drained | undefined;
    sampleCount: number;
    startedAt: number;
  },
): RoundReport {
  const { scenario, seed, length, topology, world, evidence, drained, sampleCount, startedAt } = found;
  const { violations } = world;
  const runs = runsOf(evidence.lines).filter(({ slot }) => slot === undefined);
  const succeeded = runs.filter(({ ended }) => ended?.result === 'ok').map(({ n }) => n);
  const count = (invariant: Violation['invariant']): number =>
    violations.filter((each) => each.invariant === invariant).length;
  return {
    scenario: scenario.name,
    seed,
    length,
    topology,
    code: hashCodeUnderTest(),
    rows: evidence.produced.length,
    runs: runs.length,
    faults: world.faults.length,
    schedule: world.faults,
    lost: count('lost'),
    doubled: count('doubled'),
    out_of_order: count('order'),
    dead: evidence.left.filter(({ status }) => status === 'DEAD').length,
    dead_unsent: findUnsentDeadJobs(evidence.left, evidence.lines).length,
    repeated: succeeded.length - new Set(succeeded).size,
    drained_ms: Math.round(drained?.ms ?? 0),
    longest_stall_ms: Math.round(drained?.stallMs ?? 0),
    looks: sampleCount,
    seconds: Math.round((monotonicMs() - startedAt) / 100) / 10,
    violations,
  };
}
