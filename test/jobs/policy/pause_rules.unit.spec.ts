import { describe, expect, it } from '@jest/globals';
import {
  gateOf,
  inProbeOrder,
  nextProbeAt,
  permitMs,
  rampAfterResponse,
  rampAfterTime,
  pauseDurationMs,
  rampBatchSize,
  startRamp,
  type Ramp,
} from '../../../src/jobs/policy/pause_rules.js';

describe('the gate of a target', () => {
  it.each([
    ['allowed without a pause', undefined, 0, 'allowed'],
    ['blocked before the probe is due', { probe_at: 30, probe_until: 0 }, 29, 'blocked'],
    ['ready for a probe once it is due', { probe_at: 30, probe_until: 0 }, 30, 'probe'],
    ['blocked while a pod holds the probe permit', { probe_at: 30, probe_until: 60 }, 59, 'blocked'],
    ['ready for a probe after the permit expires', { probe_at: 30, probe_until: 60 }, 60, 'probe'],
    [
      'always blocked during an admin pause',
      { probe_at: Infinity, probe_until: 0 },
      Number.MAX_SAFE_INTEGER,
      'blocked',
    ],
  ] as const)('is %s', (_name, pause, now, gate) => expect(gateOf(pause, now)).toBe(gate));

  it('returns the earliest time for the next probe', () => {
    expect(nextProbeAt({ probe_at: 30, probe_until: 60 })).toBe(60);
    expect(nextProbeAt({ probe_at: 30, probe_until: 0 })).toBe(30);
  });
});

describe('the duration of an automatic pause', () => {
  it.each([
    ['the probe interval without retry_after_ms', undefined, 30_000],
    ['retry_after_ms if that is longer', 120_000, 120_000],
    ['at least the probe interval', 5, 30_000],
    ['at most one hour', 7 * 24 * 3_600_000, 3_600_000],
    ['one hour if retry_after_ms is infinite', Infinity, 3_600_000],
    ['the probe interval if retry_after_ms is NaN', NaN, 30_000],
    ['the probe interval if retry_after_ms is negative', -1, 30_000],
    ['the probe interval if retry_after_ms is a string', '120000', 30_000],
  ])('is %s', (_name, retryAfterMs, ms) => expect(pauseDurationMs(30_000, retryAfterMs)).toBe(ms));

  it('grants a permit for the probe interval or the send timeout, whichever is longer', () => {
    expect(permitMs({ probe_ms: 30_000, send_ms: 16_000 })).toBe(30_000);
    expect(permitMs({ probe_ms: 1_000, send_ms: 16_000 })).toBe(16_000);
  });
});

describe('the ramp-up after a target recovers', () => {
  const slotsAfter = (responses: number): number => {
    let ramp: Ramp = startRamp(0);
    for (let response = 0; response < responses; response++) ramp = rampAfterResponse(ramp, 0);
    return ramp.slots;
  };

  it('starts with one slot and doubles after one response per slot', () => {
    expect([0, 1, 2, 3, 6, 7, 14, 15].map(slotsAfter)).toEqual([1, 2, 2, 4, 4, 8, 8, 16]);
  });

  it('never has more slots than responses plus one', () => {
    for (let responses = 0; responses < 200; responses++)
      expect(slotsAfter(responses)).toBeLessThanOrEqual(responses + 1);
  });

  it('also doubles after each period, even without responses', () => {
    const ramp = rampAfterResponse(startRamp(0), 5);
    expect(rampAfterTime(ramp, 34, 30).slots).toBe(2);
    expect(rampAfterTime(ramp, 35, 30)).toEqual({ slots: 4, responses: 0, since: 35 } satisfies Ramp);
    expect(rampAfterTime(ramp, 100, 30)).toEqual({ slots: 16, responses: 0, since: 95 } satisfies Ramp);
    expect(rampAfterTime(ramp, 1e12, 30).slots).toBeLessThan(Infinity);
  });

  it('divides the slots among the concurrent batches of the target', () => {
    const target = { concurrency: 8, max_in_flight: 100 };
    expect([1, 8, 16, 80, 1_000, Infinity].map((slots) => rampBatchSize(slots, target))).toEqual([
      1, 1, 2, 10, 100, 100,
    ]);
  });
});

it('rotates the probe job, and uses the job that caused the pause only if there is no other', () => {
  const probeOf = (jobs: string, token?: string): string | undefined =>
    inProbeOrder(jobs.split(''), (job) => job === 'x', token)[0];
  const tokens = ['00000000-', '00000001-', '00000002-', 'ffffffff-'];
  expect(tokens.map((token) => probeOf('xabc', token))).toEqual(['a', 'b', 'c', 'a']);
  expect([probeOf('x', 'ffffffff-'), probeOf('', '1'), probeOf('xa')]).toEqual(['x', undefined, 'a']);
});
