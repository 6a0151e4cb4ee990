/** Where failovers are aimed: a crash point, and the target whose job passes it. Pure. */
import { CRASH_POINTS, type CrashPoint } from '../../../src/common/ports/crash_points.js';
import { kindOf, KINDS } from '../harness/kinds.js';
import { FAST_TARGETS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { SeededRandom } from '../harness/random.js';

export interface Aim {
  readonly point: CrashPoint;
  readonly target: string;
  /** How many jobs are enqueued to reach the point. Default 4. */
  readonly jobs?: number;
}

/**
 * The job's delete is acknowledged, but the secondaries do not know yet that it is majority-committed. There is only one
 * job, because a write for another job could make the pod wait until reads are no longer stale.
 */
export const AFTER_DELETE: Aim = { point: 'after_outcome', target: 'fast:at_most_once', jobs: 1 };
/** The job was sent, and the next write is its delete. */
export const BEFORE_DELETE: Aim = { point: 'before_outcome', target: 'fast:at_most_once' };

/** `mark` for `before_mark` and `after_mark`, and so on. */
export const stepOf = (point: CrashPoint): string => point.replace(/^(before|after)_/, '');

/** Steps that only one lane has. */
const LANES: Record<string, string> = { claim: 'long', mark: 'fast', release: 'fast', judge: 'fast' };
const RUN_STEPS = ['claim', 'mark', 'send', 'answer', 'outcome'];

/** Whether a job of the aim's target reached the point. `started`: the targets of all runs between arming and pausing. */
export function isHit({ point, target }: Aim, started: readonly string[]): boolean {
  const followsSend = point === 'after_send' || ['answer', 'outcome', 'judge'].includes(stepOf(point));
  return started.every((each) => each === target) && (started.length > 0 || !followsSend);
}

/** Every crash point with every lane and delivery mode that passes it, in random order. */
export function allAims(random: SeededRandom): Aim[] {
  const aims = CRASH_POINTS.flatMap((point): Aim[] => {
    if (stepOf(point) === 'slot') return [{ point, target: 'schedule:tick' }];
    return KINDS.filter((kind) => kind.startsWith(LANES[stepOf(point)] ?? '')).map((kind) => ({
      point,
      target: random.pick([...FAST_TARGETS, ...LONG_TARGETS].filter((target) => kindOf(target) === kind)),
    }));
  });
  return random.shuffle(aims);
}

/** `count` aims: those in `first`, then random ones between the claim and the outcome of a job. */
export function planAims(random: SeededRandom, count: number, first: readonly Aim[] = []): Aim[] {
  const aims = [...first];
  while (aims.length < count) aims.push(...allAims(random).filter(({ point }) => RUN_STEPS.includes(stepOf(point))));
  return aims.slice(0, count);
}
