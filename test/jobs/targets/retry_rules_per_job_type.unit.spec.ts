/** Tests that the retry rules of a job type (`code`) override the retry rules of the target. */
import { describe, expect, it } from '@jest/globals';
import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import { rulesFor, type CodeRules } from '../../../src/jobs/policy/job_outcome.js';

const TEN = { delays_ms: Array.from({ length: 10 }, () => 1_000), jitter: 0 };

function attempts(own: CodeRules): number {
  const registry = new JobTargetsRegistry(JOBS_DEFAULTS);
  const handler = () => Promise.resolve();
  registry.register({ name: 't', lane: 'fast', max_attempts: 4, codes: { own }, handler });
  return rulesFor(registry.require('t'), 'own').max_attempts;
}

describe('max_attempts of a job code', () => {
  it.each<[condition: string, own: CodeRules, expected: number]>([
    ['is eleven for a list of ten delays', { retry: TEN }, 11],
    ["uses the code's explicit value", { retry: TEN, max_attempts: 3 }, 3],
    ["falls back to the target's value with exponential backoff", { retry: { base_ms: 10, cap_ms: 100 } }, 4],
    ["falls back to the target's value if the code has no rules", {}, 4],
  ])('%s', (_, own, expected) => {
    expect(attempts(own)).toBe(expected);
  });
});
