// What a bench waits for in the events of its pods. A product that fails measures nothing, and its rows may never end: the
// first failure ends the bench.
import { isLocked } from '../../src/common/errors.js';
import type { JobsEvent, JobsEvents } from '../../src/jobs/jobs.events.js';

export interface Watched {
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
  failed.catch(() => undefined); // kept for who waits next: a pod may fail while nobody does
  return failed;
}

function failureOf(event: JobsEvent): Error | undefined {
  // On a busy machine a write may take as long as one that meets a lock: it comes again.
  if (event.type === 'outcome_kept' && isLocked(event.error)) return undefined;
  if (event.type === 'dead') return new Error(`a row went DEAD: ${event.reason}`);
  if (event.type === 'round_failed' || event.type === 'loop_failed' || event.type === 'outcome_kept') {
    return new Error(`the product failed: ${event.type}`, { cause: event.error });
  }
  return undefined;
}

/** What `work` answers, unless one of the pods fails first. */
export function unlessFailed<T>(pods: readonly Watched[], work: Promise<T>): Promise<T> {
  return Promise.race([work, ...pods.map(({ failed }) => failed)]);
}

/** Resolves when the pods together have ended `count` more rows with success, their outcomes written. */
export function rowsEnded(pods: readonly Watched[], count: number): Promise<void> {
  const ended = new Promise<void>((resolve) => {
    let left = count;
    const offs = pods.map(({ events }) =>
      events.on((event) => {
        if (event.type !== 'run_ended' || event.result !== 'success' || --left > 0) return;
        for (const off of offs) off();
        resolve();
      }),
    );
  });
  return unlessFailed(pods, ended);
}
