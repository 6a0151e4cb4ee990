import type { Clock } from '../ports/clock.js';
import { LATE, unlessLate } from './timeout.js';

/** True when the work settled within `ms`, false when it still runs. Rejects as the work does. */
export async function within(clock: Pick<Clock, 'after'>, ms: number, work: Promise<unknown>): Promise<boolean> {
  return (await unlessLate(clock, ms, work)) !== LATE;
}
