import { runsOf } from '../harness/check_all_invariants.js';
import type { LogLine } from '../harness/event_log.js';
import {
  isAtMostOnce,
  LEASE_MS,
  LENGTHY_MS,
  LIMIT,
  LIMITED_TARGET,
  PAIR_TARGET,
  type Behaviour,
  type PlannedJob,
} from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

type Run = ReturnType<typeof runsOf>[number];

/** The lease time of a long-lane job. The longest test jobs run more than twice as long, so the pod must renew it. */
const CLAIM_MS = LENGTHY_MS / 2 - 250;
/** Tolerance for measured run times, because a handler logs its start slightly after the engine starts the run. */
const TOLERANCE_MS = 200;
/**
 * The longest allowed delay between a job's request to the rate limiter and its start. The engine may need three
 * database round trips plus one second. The rest is a margin for a short stall of the machine.
 */
const TICKET_TO_START_MS = 4_000;
const LENGTHY_TARGETS = ['long:at_most_once', 'long:at_least_once', 'long:exclusive'];
const HUNG_TARGETS = ['fast:at_most_once', 'fast:at_least_once', 'long:at_most_once', 'long:at_least_once'];

const planJob = (behaviour: Behaviour, target: string, index = 0): PlannedJob => ({
  n: `${behaviour} ${target} ${index}`,
  target,
  behaviour,
  // Give the exclusive job its own job type (`code`), so that it blocks no other job.
  ...(target === 'long:exclusive' && { code: 'lengthy' }),
  ...(target === PAIR_TARGET && { code: 'pair' }),
});

const JOBS: readonly PlannedJob[] = [
  ...LENGTHY_TARGETS.map((target) => planJob('lengthy', target)),
  ...HUNG_TARGETS.map((target) => planJob('hang', target)),
  ...Array.from({ length: 8 }, (_, index) => planJob('slow', PAIR_TARGET, index)),
  ...Array.from({ length: 7 }, (_, index) => planJob('ok', LIMITED_TARGET, index)),
];

/** Tests claim renewal, timeouts, and concurrency and rate limits. No external fault is injected. */
export const limits: Scenario = {
  name: 'limits',
  about: 'jobs outlast two lease periods, handlers time out, and load exceeds max_running and a rate limit',
  healthyPods: true,
  prepare(world) {
    const leases = { partition_ms: 10 * LEASE_MS, claim_ms: CLAIM_MS, renew_ms: 500 };
    world.defaults = { limits: true, long_timeout_ms: LENGTHY_MS + 1_500, produce_per_s: 3, leases };
    world.expectDead = ({ behaviour, target }) =>
      behaviour === 'reject' || (behaviour === 'hang' && isAtMostOnce(target));
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) {
      const jobs = world.random.shuffle(JOBS).map((job) => ({ ...job, n: `${job.n} of ${round}` }));
      world.fault(
        `runs of ${LENGTHY_MS / 1_000} s, handlers that hang, and more jobs than max_running and the rate limit allow`,
      );
      const failed = await world.alive[0]!.call({ do: 'enqueue', items: jobs });
      if (failed) world.addViolation('scenario', `enqueue failed: ${failed}`);
      const unfinished = { 'payload.n': { $in: jobs.map(({ n }) => n) }, status: { $ne: 'DEAD' as const } };
      await until(async () => (await world.jobs.countDocuments(unfinished)) === 0, 3 * LENGTHY_MS);
    }
  },
  async verify(world, lines) {
    const runs = runsOf(lines);
    const dead = await world.jobs.find({ status: 'DEAD', 'payload.behaviour': 'hang' }).toArray();
    verifyLongRuns(world, runs);
    verifyTimeouts(world, runs, new Set(dead.map(({ payload }) => (payload as { n: string }).n)));
    verifyMaxRunning(world, lines);
    verifyRateLimit(world, runs);
  },
};

const runsWith = (runs: readonly Run[], behaviour: Behaviour): Run[] =>
  runs.filter(({ n }) => n.startsWith(`${behaviour} `));

/** Every long run must finish without interruption, which shows that its claim was renewed. */
function verifyLongRuns(world: World, runs: readonly Run[]): void {
  const lengthy = runsWith(runs, 'lengthy');
  const finished = lengthy.filter(
    ({ at, ended }) => ended?.result === 'ok' && ended.at - at >= LENGTHY_MS - TOLERANCE_MS,
  );
  if (lengthy.length < LENGTHY_TARGETS.length || finished.length < lengthy.length)
    world.addViolation('scenario', `only ${finished.length} of ${lengthy.length} long runs finished`);
}

/**
 * After a timeout, an at-most-once job must become DEAD, and an at-least-once job must be retried until it succeeds.
 */
function verifyTimeouts(world: World, runs: readonly Run[], dead: ReadonlySet<string>): void {
  const hung = runsWith(runs, 'hang');
  for (const n of new Set(hung.map((run) => run.n))) {
    const own = hung.filter((run) => run.n === n);
    const good = isAtMostOnce(own[0]!.target)
      ? own.length === 1 && dead.has(n)
      : own.length > 1 && own.at(-1)!.ended?.result === 'ok' && !dead.has(n);
    if (!good) world.addViolation('scenario', `${n}: ${own.length} runs, ${dead.has(n) ? 'DEAD' : 'not DEAD'}`);
  }
  if (new Set(hung.map(({ target }) => target)).size < HUNG_TARGETS.length)
    world.addViolation('scenario', 'a handler that hangs was never called');
}

/** Checks that the peak concurrency of the `max_running: 2` target, across all pods, is exactly 2. */
export function verifyMaxRunning(world: World, lines: readonly LogLine[]): void {
  const running = new Set<string>();
  let peak = 0;
  for (const line of lines) {
    const run = 'run' in line ? `${line.pod} ${line.run}` : '';
    if (line.what === 'start' && line.target === PAIR_TARGET) running.add(run);
    if (line.what === 'end') running.delete(run);
    peak = Math.max(peak, running.size);
  }
  if (peak !== 2) world.addViolation('exclusive', `peak concurrency was ${peak} for a target with max_running: 2`);
}

function verifyRateLimit(world: World, runs: readonly Run[]): void {
  const starts = runs.filter(({ target }) => target === LIMITED_TARGET).map(({ at }) => at);
  starts.forEach((at, index) => {
    const next = starts[index + LIMIT.limit];
    if (next !== undefined && next - at < LIMIT.window_ms - TICKET_TO_START_MS)
      world.addViolation(
        'scenario',
        `rate limit exceeded: ${LIMIT.limit + 1} starts within ${Math.round(next - at)} ms`,
      );
  });
  if (starts.length < LIMIT.limit + 1)
    world.addViolation('scenario', `only ${starts.length} jobs of the rate-limited target started`);
}
