import { describe, expect, it } from '@jest/globals';
import { DedupePrecheck } from '../../../src/jobs/policy/dedupe_precheck.js';

const A = new Set(['a:a']);
const B = new Set(['b:b']);
const BOTH = new Set(['a:a', 'b:b']);

describe('DedupePrecheck', () => {
  it('skips the check after 50 enqueues without a duplicate, until the next duplicate', () => {
    const precheck = new DedupePrecheck();
    for (let batch = 0; batch < 50; batch++) {
      expect(precheck.isNeeded(A)).toBe(true);
      precheck.recordNoDuplicate(A);
    }
    expect(precheck.isNeeded(A)).toBe(false);
    precheck.recordDuplicate(A);
    expect(precheck.isNeeded(A)).toBe(true);
    for (let batch = 0; batch < 49; batch++) precheck.recordNoDuplicate(A);
    expect(precheck.isNeeded(A)).toBe(true);
  });

  it('tracks each target separately, and checks a batch if any of its targets needs it', () => {
    const precheck = new DedupePrecheck();
    for (let batch = 0; batch < 50; batch++) precheck.recordNoDuplicate(A);
    expect([precheck.isNeeded(A), precheck.isNeeded(B), precheck.isNeeded(BOTH)]).toEqual([false, true, true]);
  });
});
