/** Property tests for rate limits: no window exceeds the limit, and every rate-limited job gets a new due time. */
import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { resolveJobsOptions } from '../../../src/jobs/jobs.options.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { takeBatch } from '../../../src/jobs/policy/per_key_ordering.js';
import {
  hasTicket,
  cutAtRefused,
  rateKeyOf,
  ticketTimes,
  takeTickets,
  type RateLimit,
  type TakenTickets,
} from '../../../src/jobs/policy/rate_limit.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';

const at = (ms: number): Date => new Date(ms);
const windows = fc.record({ limit: fc.integer({ min: 1, max: 7 }), window_ms: fc.integer({ min: 1, max: 60 }) });
/** Generates requests to the rate limiter. The pods' clocks are up to 5 ms off, so timestamps can go backwards. */
const requests = fc.array(
  fc.record({ after: fc.nat(40), off: fc.integer({ min: -5, max: 5 }), want: fc.integer({ min: 1, max: 9 }) }),
  { maxLength: 60 },
);

/**
 * Returns the highest number of permits (tickets) that the rate limiter granted within any window of `window_ms`. It is
 * enough to check the windows that begin with a grant.
 */
function peakTickets(taken: readonly TakenTickets[], window_ms: number): number {
  const within = (from: number): number =>
    taken
      .filter((tickets) => tickets.at.getTime() >= from && tickets.at.getTime() < from + window_ms)
      .reduce((sum, { n }) => sum + n, 0);
  return Math.max(0, ...taken.map((tickets) => within(tickets.at.getTime())));
}

describe('tickets', () => {
  it('never exceeds the limit in any window, and always grants free tickets', () => {
    fc.assert(
      fc.property(windows, requests, (window, steps) => {
        let now = 1_000;
        let taken: readonly TakenTickets[] = [];
        const given: TakenTickets[] = [];
        for (const { after, off, want } of steps) {
          now += after;
          const result = takeTickets(taken, window, at(now + off), want);
          if (result.granted > 0) given.push({ at: result.taken.at(-1)!.at, n: result.granted });
          const used = result.taken.reduce((sum, { n }) => sum + n, 0);
          expect(result.granted === want || used === window.limit).toBe(true);
          expect(result.taken.length).toBeLessThanOrEqual(window.limit);
          taken = result.taken;
        }
        expect(peakTickets(given, window.window_ms)).toBeLessThanOrEqual(window.limit);
      }),
      { numRuns: 1_000 },
    );
  });

  it.each([
    ['is free again when the window is over', 1_000, 1],
    ['stays taken until the window ends', 999, 0],
  ])('a ticket %s', (_, later, granted) => {
    const taken = [{ at: at(0), n: 1 }];
    expect(takeTickets(taken, { limit: 1, window_ms: 1_000 }, at(later), 1).granted).toBe(granted);
  });

  it('uses the time of the latest ticket if the clock is behind', () => {
    const window = { limit: 1, window_ms: 100 };
    const ahead = takeTickets([{ at: at(0), n: 1 }], window, at(100), 1);
    expect(ahead).toEqual({ granted: 1, taken: [{ at: at(100), n: 1 }] });
    expect(takeTickets(ahead.taken, window, at(99), 1).granted).toBe(0);
    const early = takeTickets([{ at: at(50), n: 1 }], { limit: 2, window_ms: 100 }, at(40), 1);
    expect(early.taken).toEqual([{ at: at(50), n: 1 }, { at: at(50), n: 1 }]); // prettier-ignore
  });

  it('counts a very large number of single tickets', () => {
    const taken = Array.from({ length: 200_000 }, (_, n) => ({ at: at(n), n: 1 }));
    expect(takeTickets(taken, { limit: 100_000, window_ms: 1_000_000 }, at(200_000), 1).granted).toBe(0);
  });

  it('grants nothing after the limit is lowered until enough tickets expire', () => {
    const taken = [{ at: at(0), n: 3 }, { at: at(10), n: 2 }]; // prettier-ignore
    expect(takeTickets(taken, { limit: 2, window_ms: 100 }, at(50), 4).granted).toBe(0);
    expect(takeTickets(taken, { limit: 2, window_ms: 100 }, at(105), 4).granted).toBe(0);
    expect(ticketTimes(taken, { limit: 2, window_ms: 100 }, at(50), 2)).toEqual([at(110), at(110)]);
    expect(ticketTimes(taken, { limit: 4, window_ms: 100 }, at(50), 2)).toEqual([at(100), at(100)]);
  });
});

describe('due times of rate-limited jobs', () => {
  it('grants each job a ticket at its due time if there are no other requests', () => {
    fc.assert(
      fc.property(windows, requests, fc.integer({ min: 1, max: 30 }), (window, steps, jobCount) => {
        let now = 1_000;
        let taken: readonly TakenTickets[] = [];
        for (const { after, want } of steps) taken = takeTickets(taken, window, at((now += after)), want).taken;
        taken = takeTickets(taken, window, at(now), window.limit).taken; // use up the limit
        const times = ticketTimes(taken, window, at(now), jobCount);
        expect(times).toHaveLength(jobCount);
        for (const time of times.slice(0, 5_000)) {
          expect(time.getTime()).toBeGreaterThan(now);
          const result = takeTickets(taken, window, time, 1);
          expect(result.granted).toBe(1);
          taken = result.taken;
        }
      }),
    );
  });

  it('starts at the time when the first ticket becomes free', () => {
    const taken = [{ at: at(30), n: 1 }, { at: at(10), n: 2 }]; // prettier-ignore
    const times = ticketTimes(taken, { limit: 3, window_ms: 100 }, at(50), 5);
    expect(times.map((time) => time.getTime())).toEqual([110, 110, 130, 210, 210]);
  });

  it.each([
    ['a minute', { limit: 1, window_ms: 1_000 }, 500, 60_000],
    ['one window, if that is longer', { limit: 2, window_ms: 3_600_000 }, 100, 3_600_000],
  ])('delays by at most %s, and spreads a backlog evenly', (_, window, jobCount, horizon) => {
    const taken = [{ at: at(0), n: window.limit }];
    const times = ticketTimes(taken, window, at(0), jobCount).map((time) => time.getTime());
    expect(Math.max(...times)).toBeLessThanOrEqual(horizon);
    const counts = [...new Set(times)].map((time) => times.filter((other) => other === time).length);
    expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(window.limit);
  });
});

describe('a batch', () => {
  it('is truncated at the first rate-limited job of each key', () => {
    const refused = new Set(['a2', 'b1', 'b3']);
    expect(cutAtRefused([['a1', 'a2', 'a3'], ['b1', 'b2', 'b3'], ['c1']], (job) => refused.has(job))).toEqual({
      start: [['a1'], ['c1']],
      heads: ['a2', 'b1'],
    });
  });

  it('takes one job per key with max_per_key: 1', () => {
    const job = (order_key: string) => ({ order_key, next_run_at: at(0), crashes: 0, bytes: 1 });
    const [a, b, c, d] = [job('x'), job('x'), job('y'), job('y')] as const;
    const limits = { max_rows: 10, max_bytes: 100, max_per_key: 1 };
    expect(takeBatch([[a, b], [c, d]], limits, () => false)).toEqual({ batch: [[a], [c]], rest: [[b], [d]] }); // prettier-ignore
  });
});

describe('a rate key', () => {
  const validateKey = (key: unknown): string => rateKeyOf({ key: (() => key) as RateLimit['key'], limit: 1, window_ms: 1 }, {} as Job); // prettier-ignore
  it('accepts a string', () => expect(validateKey('tenant 7')).toBe('tenant 7'));
  it.each([undefined, null, 7, '', 'x'.repeat(501), 'a\0b', '\ud800', {}, Promise.resolve('x')])('rejects %p', (key) =>
    expect(() => validateKey(key)).toThrow(/^rate_limit\.key: expected a string/),
  );
});

describe('rate limit validation', () => {
  const key = (): string => 'k';
  const register = (rate_limit: unknown): void =>
    new JobTargetsRegistry(resolveJobsOptions({}, {})).register({
      name: 't:x',
      lane: 'fast',
      rate_limit: rate_limit as RateLimit,
      handler: () => Promise.resolve(),
    });

  it('accepts a valid limit', () => expect(() => register({ key, limit: 1, window_ms: 1 })).not.toThrow());

  it.each<[string, unknown, RegExp]>([
    ['null', null, /expected \{key, limit, window_ms\}/],
    ['a number', 5, /expected \{key, limit, window_ms\}/],
    ['no key', { limit: 1, window_ms: 1 }, /key: expected a function/],
    ['a string as the key', { key: 'k', limit: 1, window_ms: 1 }, /key: expected a function/],
    ['limit 0', { key, limit: 0, window_ms: 1 }, /limit: expected a whole number from 1/],
    ['a fractional limit', { key, limit: 1.5, window_ms: 1 }, /limit: expected a whole number from 1/],
    [
      'a limit above the maximum',
      { key, limit: 100_001, window_ms: 1 },
      /limit: expected a whole number from 1 to 100000/,
    ],
    ['no window', { key, limit: 1 }, /window_ms: expected a whole number/],
    ['window 0', { key, limit: 1, window_ms: 0 }, /window_ms: expected a whole number/],
    ['an infinite window', { key, limit: 1, window_ms: Infinity }, /window_ms: expected a whole number/],
    ['an unknown option', { key, limit: 1, window_ms: 1, burst: 2 }, /burst: unknown option/],
  ])('rejects %s', (_, rate_limit, message) => {
    expect(() => register(rate_limit)).toThrow(
      expect.objectContaining({ code: 'invalid_target', field: 'rate_limit', message: expect.stringMatching(message) }),
    );
  });
});

describe('the ticket of a job', () => {
  const limit = { key: () => 'k', limit: 1, window_ms: 100, per: 'job' } as const;
  it.each([
    ['does not exist before the first run', {}, 0, false],
    ['is valid until the window ends', { ticket_at: at(20) }, 119, true],
    ['expires when the window ends', { ticket_at: at(20) }, 120, false],
  ])('%s', (_, job, now, has) => {
    expect(hasTicket(limit, job, at(now))).toBe(has);
    expect(hasTicket({ ...limit, per: 'try' }, job, at(now))).toBe(false);
  });
});
