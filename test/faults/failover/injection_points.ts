/** Plans when failovers are injected. An injection point is a crash point plus the target whose job must reach it. */
import { CRASH_POINTS, type CrashPoint } from '../../../src/common/ports/crash_points.js';
import { kindOf, KINDS } from '../harness/check_all_job_kinds_ran.js';
import { FAST_TARGETS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { SeededRandom } from '../harness/seeded_random.js';

export interface InjectionPoint {
  readonly point: CrashPoint;
  readonly target: string;
  /** How many jobs are enqueued to reach the point. Default 4. */
  readonly jobs?: number;
}

/**
 * The moment when the delete of a finished job is acknowledged, but the secondaries do not know yet that it is
 * majority-committed. A new primary can then serve a stale read of the job. Only one job is enqueued, because a write
 * for a second job could make the pod wait until reads are no longer stale.
 */
export const AFTER_DELETE: InjectionPoint = { point: 'after_outcome', target: 'fast:at_most_once', jobs: 1 };
/** The moment when the job has been sent, and the pod's next write would delete it. */
export const BEFORE_DELETE: InjectionPoint = { point: 'before_outcome', target: 'fast:at_most_once' };

/** Strips the `before_` or `after_` prefix from the name of a crash point. */
export const stepOf = (point: CrashPoint): string => point.replace(/^(before|after)_/, '');

/** Maps each engine step that exists on only one lane to that lane. `judge` is the recovery after a takeover. */
const LANES: Record<string, string> = { claim: 'long', mark: 'fast', release: 'fast', judge: 'fast' };
const RUN_STEPS = ['claim', 'mark', 'send', 'answer', 'outcome'];

/**
 * Whether the job that reached the crash point belongs to the intended target. `started` lists the targets of all jobs
 * that started after the breakpoint was set and before the pod paused.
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
 * Returns `count` injection points. The list starts with those in `first`. The rest are chosen at random from the steps
 * of a job's run, from the claim to the outcome write.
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
