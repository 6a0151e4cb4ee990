/**
 * Places where a fault test kills the process, between two steps whose order a guarantee rests on. `crashPoint(name)`
 * does nothing unless the environment variable `SIDELANE_CRASH_POINT` names it: `after_mark`, or `after_mark:3` for the
 * third call.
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
let left = Number(nth);
let observer: ((name: CrashPoint) => void) | undefined;

/** Lets a fault test pause the process at a point instead of killing it. */
export function observeCrashPoints(listener: (name: CrashPoint) => void): void {
  observer = listener;
}

export function crashPoint(name: CrashPoint): void {
  observer?.(name);
  if (name === armed && --left === 0) process.kill(process.pid, 'SIGKILL');
}
