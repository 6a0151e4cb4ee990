import { describe, expect, it } from '@jest/globals';
import { KnownKeys } from '../../../src/jobs/policy/known_keys.js';

const A = new Set(['a:a']);
const B = new Set(['b:b']);
const BOTH = new Set(['a:a', 'b:b']);

describe('DedupePrecheck', () => {
  it('skips the check after 50 enqueues without a duplicate, until the next duplicate', () => {
    const precheck = new KnownKeys();
    for (let batch = 0; batch < 50; batch++) {
      expect(precheck.expected(A)).toBe(true);
      precheck.metNone(A);
    }
    expect(precheck.expected(A)).toBe(false);
    precheck.met(A);
    expect(precheck.expected(A)).toBe(true);
    for (let batch = 0; batch < 49; batch++) precheck.metNone(A);
    expect(precheck.expected(A)).toBe(true);
  });

  it('tracks each target separately, and checks a batch if any of its targets needs it', () => {
    const precheck = new KnownKeys();
    for (let batch = 0; batch < 50; batch++) precheck.metNone(A);
    expect([precheck.expected(A), precheck.expected(B), precheck.expected(BOTH)]).toEqual([false, true, true]);
  });
});
