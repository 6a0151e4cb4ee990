/**
 * A crash point is a place in the code where a fault-injection test can kill the process. Each crash point lies between
 * two steps whose order matters for one of the engine's guarantees.
 *
 * The environment variable `SIDELANE_CRASH_POINT` selects the crash point. For example, `after_mark` kills the process
 * at the first call of `crashPoint('after_mark')`, and `after_mark:3` kills it at the third call.
 */
export const CRASH_POINTS = [
  'before_insert',
  'after_insert',
  'before_commit',
  'after_commit',
  'before_hook',
  'after_hook',
  'before_claim',
  'after_claim',
  'before_mark',
  'after_mark',
  'before_send',
  'after_send',
  'before_answer',
  'after_answer',
  'before_outcome',
  'after_outcome',
  'before_release',
  'after_release',
  'before_judge',
  'after_judge',
  'before_slot',
  'after_slot',
] as const;

export type CrashPoint = (typeof CRASH_POINTS)[number];

const [armed, nth = '1'] = (process.env['SIDELANE_CRASH_POINT'] ?? '').split(':');
let remainingCalls = Number(nth);
let observer: ((name: CrashPoint) => void) | undefined;

/** Registers a listener for every `crashPoint()` call. Tests use it to pause the process instead of killing it. */
export function observeCrashPoints(listener: (name: CrashPoint) => void): void {
  observer = listener;
}

export function crashPoint(name: CrashPoint): void {
  observer?.(name);
  if (name === armed && --remainingCalls === 0) process.kill(process.pid, 'SIGKILL');
}
