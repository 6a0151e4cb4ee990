import { describe, expect, it } from '@jest/globals';
import { Blame } from '../../../src/jobs/gates/blame.js';

const ALONE = { alone: true, usesAttempt: false };
const USES_ATTEMPT = { alone: true, usesAttempt: true };

describe('failure attribution', () => {
  it('blames a job only if the target has responded to other jobs since its last failure', () => {
    const attribution = new Blame();
    expect(attribution.of('job', ALONE)).toBe('target');
    expect(attribution.of('job', ALONE)).toBe('target');
    attribution.answered();
    expect(attribution.of('job', ALONE)).toBe('job');
  });

  it('keeps blaming the job without a new response, unless that would use an attempt', () => {
    const attribution = new Blame();
    for (const job of ['free', 'charged']) attribution.of(job, ALONE);
    attribution.answered();
    expect(attribution.of('charged', USES_ATTEMPT)).toBe('job');
    expect(attribution.of('charged', USES_ATTEMPT)).toBe('target');
    attribution.answered();
    expect([1, 2, 3].map(() => attribution.of('free', ALONE))).toEqual(['job', 'job', 'job']);
  });

  it('blames the target if two jobs fail with no response in between', () => {
    const attribution = new Blame();
    for (const job of ['a', 'b', 'c']) attribution.of(job, ALONE);
    attribution.answered();
    expect(['a', 'b', 'c'].map((job) => attribution.of(job, ALONE))).toEqual(['job', 'target', 'target']);
    attribution.answered();
    expect(['a', 'b', 'c'].map((job) => attribution.of(job, ALONE))).toEqual(['job', 'job', 'target']);
  });

  it('blames the batch if the job did not run alone', () => {
    const attribution = new Blame();
    attribution.of('job', ALONE);
    attribution.answered();
    expect(attribution.of('job', { alone: false, usesAttempt: false })).toBe('batch');
    expect(attribution.of('new', { alone: false, usesAttempt: false })).toBe('target');
  });

  it('clears the history of a job on forget', () => {
    const attribution = new Blame();
    attribution.of('job', ALONE);
    expect(attribution.empty).toBe(false);
    attribution.forget('job');
    expect(attribution.empty).toBe(true);
    attribution.answered();
    expect(attribution.of('job', ALONE)).toBe('target');
  });

  it('tracks 1,000 jobs and evicts the oldest first', () => {
    const attribution = new Blame();
    for (let job = 0; job <= 1000; job++) attribution.of(`job ${job}`, ALONE);
    attribution.answered();
    expect(attribution.of('job 1', ALONE)).toBe('job');
    attribution.answered();
    expect(attribution.of('job 0', ALONE)).toBe('target');
  });
});
