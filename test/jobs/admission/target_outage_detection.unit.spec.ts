import { describe, expect, it } from '@jest/globals';
import { FailureAttribution } from '../../../src/jobs/admission/target_outage_detection.js';

const ALONE = { alone: true, usesAttempt: false };
const USES_ATTEMPT = { alone: true, usesAttempt: true };

describe('failure attribution', () => {
  it('blames a job only if the target has responded to other jobs since its last failure', () => {
    const attribution = new FailureAttribution();
    expect(attribution.attribute('job', ALONE)).toBe('target');
    expect(attribution.attribute('job', ALONE)).toBe('target');
    attribution.recordResponse();
    expect(attribution.attribute('job', ALONE)).toBe('job');
  });

  it('keeps blaming the job without a new response, unless that would use an attempt', () => {
    const attribution = new FailureAttribution();
    for (const job of ['free', 'charged']) attribution.attribute(job, ALONE);
    attribution.recordResponse();
    expect(attribution.attribute('charged', USES_ATTEMPT)).toBe('job');
    expect(attribution.attribute('charged', USES_ATTEMPT)).toBe('target');
    attribution.recordResponse();
    expect([1, 2, 3].map(() => attribution.attribute('free', ALONE))).toEqual(['job', 'job', 'job']);
  });

  it('blames the target if two jobs fail with no response in between', () => {
    const attribution = new FailureAttribution();
    for (const job of ['a', 'b', 'c']) attribution.attribute(job, ALONE);
    attribution.recordResponse();
    expect(['a', 'b', 'c'].map((job) => attribution.attribute(job, ALONE))).toEqual(['job', 'target', 'target']);
    attribution.recordResponse();
    expect(['a', 'b', 'c'].map((job) => attribution.attribute(job, ALONE))).toEqual(['job', 'job', 'target']);
  });

  it('blames the batch if the job did not run alone', () => {
    const attribution = new FailureAttribution();
    attribution.attribute('job', ALONE);
    attribution.recordResponse();
    expect(attribution.attribute('job', { alone: false, usesAttempt: false })).toBe('batch');
    expect(attribution.attribute('new', { alone: false, usesAttempt: false })).toBe('target');
  });

  it('clears the history of a job on forget', () => {
    const attribution = new FailureAttribution();
    attribution.attribute('job', ALONE);
    expect(attribution.empty).toBe(false);
    attribution.forget('job');
    expect(attribution.empty).toBe(true);
    attribution.recordResponse();
    expect(attribution.attribute('job', ALONE)).toBe('target');
  });

  it('tracks 1,000 jobs and evicts the oldest first', () => {
    const attribution = new FailureAttribution();
    for (let job = 0; job <= 1000; job++) attribution.attribute(`job ${job}`, ALONE);
    attribution.recordResponse();
    expect(attribution.attribute('job 1', ALONE)).toBe('job');
    attribution.recordResponse();
    expect(attribution.attribute('job 0', ALONE)).toBe('target');
  });
});
