/**
 * Plans when failovers are injected. A crash point is a named place in the engine's code where a test can pause or kill
 * a pod. An injection point is a crash point plus the target whose job must reach that place.
 */
import { CRASH_POINTS, type CrashPoint } from '../../../src/common/ports/crash_points.js';
import { kindOf, KINDS } from '../harness/check_all_job_kinds_ran.js';
import { FAST_TARGETS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { SeededRandom } from '../harness/seeded_random.js';

export interface InjectionPoint {
  readonly point: CrashPoint;
  readonly target: string;
  /** How many jobs the test enqueues to make a pod reach `point`. Default: 4. */
  readonly jobs?: number;
}

/**
 * The moment right after a pod has deleted a finished job. The secondaries do not know yet that the delete is
 * majority-committed. If one of them becomes primary now, a majority read can still return the job.
 *
 * Only one job is enqueued. A write for a second job could delay the pod until such stale reads have ended.
 */
export const AFTER_DELETE: InjectionPoint = { point: 'after_outcome', target: 'fast:at_most_once', jobs: 1 };
/** The moment when the job has been sent, and the pod's next write would delete it. */
export const BEFORE_DELETE: InjectionPoint = { point: 'before_outcome', target: 'fast:at_most_once' };

/** Returns the name of an engine step: `send` for both `before_send` and `after_send`. */
export const stepOf = (point: CrashPoint): string => point.replace(/^(before|after)_/, '');

/**
 * The engine steps that exist in only one lane. In `judge`, a partition's new owner recovers the jobs that were in
 * flight.
 */
const LANES: Record<string, string> = { claim: 'long', mark: 'fast', release: 'fast', judge: 'fast' };
const RUN_STEPS = ['claim', 'mark', 'send', 'answer', 'outcome'];

/**
 * True if the pod paused on a job of the intended target. `started` lists the targets of all jobs that started between
 * setting the breakpoint and pausing the pod.
 */
export function isHit({ point, target }: InjectionPoint, started: readonly string[]): boolean {
  const followsSend = point === 'after_send' || ['answer', 'outcome', 'judge'].includes(stepOf(point));
  return started.every((each) => each === target) && (started.length > 0 || !followsSend);
}

/** Combines every crash point with each lane and delivery mode that can reach it, in random order. */
export function allInjectionPoints(random: SeededRandom): InjectionPoint[] {
  const injections = CRASH_POINTS.flatMap((point): InjectionPoint[] => {
    if (stepOf(point) === 'slot') return [{ point, target: 'schedule:tick' }];
    return KINDS.filter((kind) => kind.startsWith(LANES[stepOf(point)] ?? '')).map((kind) => ({
      point,
      target: random.pick([...FAST_TARGETS, ...LONG_TARGETS].filter((target) => kindOf(target) === kind)),
    }));
  });
  return random.shuffle(injections);
}

/**
 * Returns `count` injection points: the given ones (`first`), followed by random ones. The random points lie in the
 * steps of a job's run, from claiming the job to storing its outcome.
 */
export function planInjectionPoints(
  random: SeededRandom,
  count: number,
  first: readonly InjectionPoint[] = [],
): InjectionPoint[] {
  const injections = [...first];
  while (injections.length < count)
    injections.push(...allInjectionPoints(random).filter(({ point }) => RUN_STEPS.includes(stepOf(point))));
  return injections.slice(0, count);
}
