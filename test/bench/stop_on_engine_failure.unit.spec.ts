/** If the engine fails, a benchmark must report the error instead of waiting forever for its jobs. */
import { describe, expect, it } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { JobsEvents, type JobsEvent } from '../../src/jobs/jobs.events.js';
import { firstFailure, waitForSuccesses, unlessFailed, type WatchedPod } from '../../scripts/bench/wait_for_jobs.js';

function fakePod(): WatchedPod {
  const events = new JobsEvents();
  return { events, failed: firstFailure(events) };
}

const row = { id: '1', target: 'a', code: 'a', dedupe_key: '1', attempts: 0 };
const success: JobsEvent = { type: 'run_ended', row, result: 'success', ms: 1 };
const error = new Error('unexpected in-flight marker');

describe('waitForSuccesses', () => {
  it('resolves when enough jobs have succeeded across all pods', async () => {
    const pods = [fakePod(), fakePod()];
    let resolved = false;
    const ended = waitForSuccesses(pods, 2).then(() => (resolved = true));
    pods[0]!.events.emit({ ...success, result: 'answered' });
    pods[0]!.events.emit(success);
    await setImmediate();
    expect(resolved).toBe(false);
    pods[1]!.events.emit(success);
    await ended;
  });

  it.each<JobsEvent>([
    { type: 'round_failed', target: 'a', partition: 0, error },
    { type: 'loop_failed', loop: 'fast_lane', error },
    { type: 'outcome_kept', target: 'a', error },
  ])('rejects when any pod emits $type', async (event) => {
    const pods = [fakePod(), fakePod()];
    const ended = waitForSuccesses(pods, 1);
    pods[1]!.events.emit(event);
    await expect(ended).rejects.toMatchObject({ message: `the engine failed: ${event.type}`, cause: error });
  });

  it('rejects when a job becomes DEAD', async () => {
    const pod = fakePod();
    const ended = waitForSuccesses([pod], 1);
    pod.events.emit({ type: 'dead', row, reason: 'attempts used up' });
    await expect(ended).rejects.toThrow('a job became DEAD: attempts used up');
  });
});

it('reports a failure that happened before the wait began', async () => {
  const pod = fakePod();
  pod.events.emit({ type: 'loop_failed', loop: 'heartbeat', error });
  await expect(unlessFailed([pod], new Promise(() => undefined))).rejects.toMatchObject({ cause: error });
});
