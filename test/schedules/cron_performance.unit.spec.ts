/**
 * Tests that computing a schedule's next run time is fast. The scheduler does this computation for every due schedule,
 * and the computation blocks the event loop.
 */
import { describe, expect, it } from '@jest/globals';
import { parseCron } from '../../src/schedules/cron.js';

/** DST ends in New York at 06:00 UTC, and the previous local hour repeats. */
const CHANGE = Date.UTC(2028, 10, 5, 6);
const CALLS = 20;

describe('the next slot of an expression that runs every second', () => {
  it.each([
    ['before the clocks go back', CHANGE - 1_800_000],
    ['right before the change', CHANGE - 1],
    ['right after the change', CHANGE],
    ['in the middle of the repeated hour', CHANGE + 1_800_000],
    ['at the end of the repeated hour', CHANGE + 3_599_000],
  ])('is one second later and is found quickly %s', (_, from) => {
    const slots = parseCron('* * * * * *', 'America/New_York');
    const began = performance.now();
    let at = from;
    for (let call = 0; call < CALLS; call++) at = slots.next(new Date(at)).getTime();
    expect(at).toBe(Math.floor(from / 1_000) * 1_000 + CALLS * 1_000);
    // An implementation that checked every second of the repeated hour would take half a second per call.
    expect(performance.now() - began).toBeLessThan(3_000);
  });
});
