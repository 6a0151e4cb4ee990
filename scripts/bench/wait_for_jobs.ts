// Waits for jobs to finish by listening to engine events. The first engine failure aborts the benchmark, because the
// result would be invalid and the remaining jobs might never finish.
import { isLocked } from '../../src/common/errors.js';
import type { JobsEvent, JobsEvents } from '../../src/jobs/jobs.events.js';

export interface WatchedPod {
  readonly events: JobsEvents;
  /** Rejects with the first failure of the pod; never resolves. */
  readonly failed: Promise<never>;
}

export function firstFailure(events: JobsEvents): Promise<never> {
  const failed = new Promise<never>((_, reject) => {
    events.on((event) => {
      const failure = failureOf(event);
      if (failure) reject(failure);
    });
  });
  failed.catch(() => undefined); // avoids an unhandled rejection if the pod fails before anything awaits this
  return failed;
}

function failureOf(event: JobsEvent): Error | undefined {
  // On a busy machine, a slow write can hit the lock timeout. The engine retries it, so this is not a failure.
  if (event.type === 'outcome_kept' && isLocked(event.error)) return undefined;
  if (event.type === 'dead') return new Error(`a job became DEAD: ${event.reason}`);
  if (event.type === 'round_failed' || event.type === 'loop_failed' || event.type === 'outcome_kept') {
    return new Error(`the engine failed: ${event.type}`, { cause: event.error });
  }
  return undefined;
}

/** Resolves with the result of `work`, or rejects if a pod fails first. */
export function unlessFailed<T>(pods: readonly WatchedPod[], work: Promise<T>): Promise<T> {
  return Promise.race([work, ...pods.map(({ failed }) => failed)]);
}

/** Resolves when `count` more jobs have succeeded across all pods and their outcomes are stored. */
export function waitForSuccesses(pods: readonly WatchedPod[], count: number): Promise<void> {
  const ended = new Promise<void>((resolve) => {
    let remaining = count;
    const unsubscribers = pods.map(({ events }) =>
      events.on((event) => {
        if (event.type !== 'run_ended' || event.result !== 'success' || --remaining > 0) return;
        for (const off of unsubscribers) off();
        resolve();
      }),
    );
  });
  return unlessFailed(pods, ended);
}
