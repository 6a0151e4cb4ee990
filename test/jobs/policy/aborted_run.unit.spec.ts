/** Tests how a handler's result is classified if the engine has aborted the run. */
import { describe, expect, it } from '@jest/globals';
import { resultAfterAbort, resultAfterTimeout } from '../../../src/jobs/policy/aborted_run.js';
import type { RunResult } from '../../../src/jobs/policy/job_outcome.js';

const error = new Error('aborted');

describe('an aborted run', () => {
  it.each<RunResult>([
    { kind: 'answered', error },
    { kind: 'timed_out', error },
    { kind: 'unknown', error, target_up: false },
  ])('treats $kind as not started for an at-least-once job', (result) => {
    expect(resultAfterAbort(result, 'at_least_once')).toEqual({ kind: 'not_started', called: true });
  });

  it('treats a failure as an unknown outcome for an at-most-once job', () => {
    const unknown = { kind: 'unknown', error, target_up: true };
    expect(resultAfterAbort({ kind: 'answered', error }, 'at_most_once')).toEqual(unknown);
  });

  it.each(['at_most_once', 'at_least_once'] as const)('%s: keeps results that the abort cannot have caused', (mode) => {
    const known: RunResult[] = [
      { kind: 'success' },
      { kind: 'completed' },
      { kind: 'unreachable', error },
      { kind: 'rejected', error },
      { kind: 'not_started' },
    ];
    for (const result of known) expect(resultAfterAbort(result, mode)).toBe(result);
  });
});

describe('a run that finishes after its timeout', () => {
  const timedOut: RunResult = { kind: 'timed_out', error };

  it.each<RunResult>([{ kind: 'success' }, { kind: 'skipped' }, { kind: 'rejected', error }])(
    'keeps the result $kind',
    (result) => {
      expect(resultAfterTimeout(result, timedOut)).toBe(result);
    },
  );

  it.each<RunResult>([
    { kind: 'answered', error },
    { kind: 'unreachable', error },
    { kind: 'unknown', error, target_up: true },
  ])('treats $kind as a timeout', (result) => {
    expect(resultAfterTimeout(result, timedOut)).toBe(timedOut);
  });
});
