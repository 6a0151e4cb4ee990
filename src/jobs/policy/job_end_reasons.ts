/** Builds the `JobEnd` argument of the `on_end` hook, mapping internal causes to the public `why` values. */
import type { JobEnd, WhyEnded } from '../jobs.types.js';
import type { DeathClass } from './dead_job_causes.js';

const WHY_DEAD: Readonly<Record<DeathClass, WhyEnded>> = {
  answered: 'attempts_used_up',
  rejected: 'rejected',
  unknown: 'may_have_arrived',
  timed_out: 'timed_out',
  taken_over: 'pod_died',
  lease_expired: 'pod_died',
};

interface EndedJob {
  readonly attempts: number;
  readonly crashes: number;
  readonly last_error?: string;
}

type Ended = Pick<JobEnd, 'state' | 'why'>;

export const CANCELLED: Ended = { state: 'removed', why: 'cancelled' };
export const TOO_LATE: Ended = { state: 'removed', why: 'too_late' };
export const SKIPPED: Ended = { state: 'removed', why: 'skipped' };
export const RETRIED: Ended = { state: 'waiting', why: 'retried' };

/** Returns the `state` and `why` that `on_end` receives for a dead job. Pass the job as stored after it became DEAD. */
export const endOfDeadJob = ({ death }: { readonly death?: { readonly class: string } }): Ended => ({
  state: 'dead',
  why: WHY_DEAD[death?.class as DeathClass],
});

/** Builds the argument of `on_end`. The job must hold its final values of `attempts`, `crashes` and `last_error`. */
export const toJobEnd = (ended: Ended, { attempts, crashes, last_error }: EndedJob): JobEnd => ({
  ...ended,
  ...(last_error !== undefined && { error: last_error }),
  attempts,
  crashes,
});

export type { Ended };
