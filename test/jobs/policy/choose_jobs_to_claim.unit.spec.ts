/** Property tests for choosing the jobs to claim, for crash recovery and for exponential backoff. */
import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import {
  byUrgency,
  listFreeSlots,
  groupOfKey,
  groupOfSlot,
  orderFairly,
  keysOf,
  selectOwnShare,
  concurrencySlotName,
  planClaims,
  type Candidate,
  type ClaimLimits,
} from '../../../src/jobs/policy/choose_jobs_to_claim.js';
import { decideAfterExpiry } from '../../../src/jobs/policy/crash_recovery.js';
import { retryDelayMs, validateRetryPolicy } from '../../../src/jobs/policy/retry_backoff.js';

const candidates = fc
  .array(
    fc.record({
      target: fc.constantFrom('a', 'b', 'c'),
      code: fc.constantFrom('x', 'y', 'z'),
      priority: fc.constantFrom(1, 2, 3),
      next_run_at: fc.integer({ min: 0, max: 5 }).map((ms) => new Date(ms)),
    }),
    { maxLength: 40 },
  )
  .map((jobs): Candidate[] =>
    jobs.map((job, index) => ({ ...job, _id: { toHexString: () => String(index).padStart(4, '0') } })),
  );

const limits = fc.record<ClaimLimits>({
  slots: fc.integer({ min: 0, max: 20 }),
  perTarget: fc.record({ a: fc.nat(10), b: fc.nat(10) }).map((slots) => new Map(Object.entries(slots))),
  maxRunning: fc.constantFrom(new Map<string, number>(), new Map([['a', 1]]), new Map([['a', 2]])),
  running: fc.record({ x: fc.nat(2), y: fc.nat(2) }).map((taken) => new Map(Object.entries(taken))),
});

describe('fair ordering', () => {
  it('puts the group with the fewest running jobs first, and orders each group by urgency', () => {
    const running = fc.record({ x: fc.nat(3), y: fc.nat(3) }).map((taken) => new Map(Object.entries(taken)));
    fc.assert(
      fc.property(candidates, running, fc.integer({ min: 1, max: 4 }), (jobs, taken, max) => {
        const chosen = orderFairly(jobs, taken, max);
        const counts = new Map(taken);
        for (const [index, job] of chosen.entries()) {
          const count = counts.get(job.code) ?? 0;
          counts.set(job.code, count + 1);
          expect(count).toBeLessThan(max);
          // Each chosen job must belong to the job type (`code`) with the fewest running jobs, among the types left.
          for (const later of chosen.slice(index + 1))
            expect(counts.get(later.code) ?? 0).toBeGreaterThanOrEqual(count);
        }
        for (const code of ['x', 'y', 'z']) {
          const all = jobs.filter((job) => job.code === code).sort(byUrgency);
          const free = Math.max(0, max - (taken.get(code) ?? 0));
          expect(chosen.filter((job) => job.code === code)).toEqual(all.slice(0, free));
        }
      }),
    );
  });

  it('maps a slot name back to its group for any key, code and target name', () => {
    const names = fc.constantFrom('a', '2', 'a 2', 'key of t', 't', 'key of 2');
    fc.assert(
      fc.property(names, names, fc.integer({ min: 1, max: 12 }), (key, target, slot) => {
        const group = groupOfKey(target, key);
        expect(groupOfSlot(concurrencySlotName(group, slot))).toBe(group);
        expect(groupOfSlot(concurrencySlotName(key, slot))).toBe(key);
        expect(keysOf(target, [group, key, groupOfKey(`${target}x`, key)])).toEqual([key]);
      }),
    );
  });
});

describe('planClaims', () => {
  it('respects the concurrency limits of the pod, each target and each code', () => {
    fc.assert(
      fc.property(candidates, limits, (jobs, limit) => {
        const chosen = planClaims(jobs, limit);
        expect(chosen.length).toBeLessThanOrEqual(limit.slots);
        for (const target of ['a', 'b', 'c']) {
          const count = chosen.filter((job) => job.target === target).length;
          expect(count).toBeLessThanOrEqual(limit.perTarget.get(target) ?? 0);
        }
        for (const [target, max] of limit.maxRunning) {
          for (const code of ['x', 'y', 'z']) {
            const count = chosen.filter((job) => job.target === target && job.code === code).length;
            expect(count).toBeLessThanOrEqual(Math.max(0, max - (limit.running.get(code) ?? 0)));
          }
        }
      }),
    );
  });

  it('chooses the highest-priority jobs when no target or code limit applies', () => {
    fc.assert(
      fc.property(candidates, fc.integer({ min: 0, max: 20 }), (jobs, slots) => {
        const open: ClaimLimits = {
          slots,
          perTarget: new Map(['a', 'b', 'c'].map((name) => [name, 100])),
          maxRunning: new Map(),
          running: new Map(),
        };
        const chosen = planClaims(jobs, open);
        expect(chosen).toHaveLength(Math.min(slots, jobs.length));
        const least = chosen.at(-1);
        const passedOver = jobs.filter((job) => !chosen.includes(job));
        if (least) expect(passedOver.every((job) => job.priority <= least.priority)).toBe(true);
      }),
    );
  });
});

describe('selectOwnShare', () => {
  const buildJobs = (count: number): Candidate[] =>
    Array.from({ length: count }, (_, index) => ({
      _id: { toHexString: () => index.toString(16).padStart(24, '0') },
      target: 'a',
      code: 'x',
      priority: 2,
      next_run_at: new Date(0),
    }));

  it('splits a large backlog into disjoint shares that cover all jobs', () => {
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 8 }), fc.integer({ min: 1, max: 50 }), (count, slots) => {
        const read = buildJobs(slots * count);
        const shares = Array.from({ length: count }, (_, rank) => selectOwnShare(read, slots, { rank, count }));
        expect(new Set(shares.flat()).size).toBe(read.length);
        expect(shares.flat()).toHaveLength(read.length);
      }),
    );
  });

  it('returns all jobs if the share fills less than half of the free slots', () => {
    const read = buildJobs(6);
    expect(selectOwnShare(read, 10, { rank: 0, count: 2 })).toEqual(read);
    expect(selectOwnShare(read, 6, { rank: 0, count: 2 })).toHaveLength(3);
  });

  it('includes higher-priority jobs from the shares of other pods', () => {
    const chosen = (...priorities: number[]): number[] => {
      const read = buildJobs(priorities.length).map((job, index) => ({ ...job, priority: priorities[index]! }));
      return selectOwnShare(read, 2, { rank: 1, count: 2 }).map((job) => read.indexOf(job));
    };
    expect(chosen(3, 2, 2, 2, 2, 2)).toEqual([0, 1, 3, 5]);
    expect(chosen(3, 3, 3, 3, 2, 1)).toEqual([1, 3, 5]);
  });
});

describe('concurrency slot names', () => {
  it('numbers the slots from the second on, and lists only free ones', () => {
    expect([1, 2, 3].map((slot) => concurrencySlotName('code', slot))).toEqual([
      'code',
      'code\0' + '2',
      'code\0' + '3',
    ]);
    expect(listFreeSlots('code', 3, new Set([concurrencySlotName('code', 2)]))).toEqual([
      'code',
      concurrencySlotName('code', 3),
    ]);
    expect(listFreeSlots('code', 1, new Set(['code']))).toEqual([]);
  });

  it('never gives slots of different codes the same name', () => {
    const codes = fc.constantFrom('a', 'a#2', 'a#2#2', '#', '#2');
    fc.assert(
      fc.property(codes, codes, fc.integer({ min: 1, max: 99 }), fc.integer({ min: 1, max: 99 }), (a, b, m, n) => {
        expect(concurrencySlotName(a, m) === concurrencySlotName(b, n)).toBe(a === b && m === n);
      }),
    );
  });
});

describe('an expired lease', () => {
  it('marks an at-most-once job DEAD immediately, and an at-least-once job at max_crashes', () => {
    fc.assert(
      fc.property(fc.nat(10), fc.integer({ min: 1, max: 10 }), (crashes, max) => {
        expect(decideAfterExpiry('at_most_once', crashes, max).do).toBe('dead');
        expect(decideAfterExpiry('at_least_once', crashes, max)).toMatchObject({
          do: crashes + 1 >= max ? 'dead' : 'count',
          crashes: crashes + 1,
        });
      }),
    );
  });
});

describe('exponential backoff', () => {
  const policies = fc
    .record({ base_ms: fc.integer({ min: 1, max: 10 ** 7 }), more: fc.nat(10 ** 9) })
    .map(({ base_ms, more }) => ({ base_ms, cap_ms: base_ms + more }));
  const chance = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true });

  it('waits 50% to 100% of the capped exponential delay', () => {
    fc.assert(
      fc.property(policies, fc.integer({ min: 1, max: 1000 }), chance, (policy, attempts, random) => {
        const whole = Math.min(policy.cap_ms, policy.base_ms * 2 ** Math.min(attempts - 1, 60));
        const delay = retryDelayMs(attempts, policy, random);
        expect(delay).toBeGreaterThanOrEqual(Math.floor(whole / 2));
        expect(delay).toBeLessThanOrEqual(Math.ceil(whole));
        expect(Number.isFinite(new Date(delay).getTime())).toBe(true);
      }),
    );
  });

  it.each([
    [{ base_ms: 0, cap_ms: 10 }, 'base_ms'],
    [{ base_ms: 10, cap_ms: 5 }, 'cap_ms'],
    [{ base_ms: Number.NaN, cap_ms: 5 }, 'base_ms'],
    [{ delays_ms: [], jitter: 0 }, 'delays_ms'],
    [{ delays_ms: [-1], jitter: 0 }, 'delays_ms'],
    [{ delays_ms: [1], jitter: 2 }, 'jitter'],
  ])('rejects %j and names the invalid field', (policy, field) => {
    expect(validateRetryPolicy(policy)).toMatch(new RegExp(`^${field}:`));
  });
});
