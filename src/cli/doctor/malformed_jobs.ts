/** Detects malformed jobs that would wait forever because no engine query matches them. */
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

type Fields =
  | 'status'
  | 'lane'
  | 'target'
  | 'partition'
  | 'order_key'
  | 'next_run_at'
  | 'priority'
  | 'bytes'
  | 'lease_until'
  | 'claim_token';
/** The fields are `unknown` because another program may have written the job. */
export type SampledJob = { readonly [Field in Fields]?: unknown } & Pick<JobDoc, '_id'>;

const STATES: readonly unknown[] = ['PENDING', 'RUNNING', 'DEAD', 'DONE'];

/** Returns why the engine cannot find the job, or `undefined` if the job is well-formed. */
export function findJobDefect(job: SampledJob, partitions: number): string | undefined {
  if (!STATES.includes(job.status)) return `unknown status ${String(job.status)}`;
  if (job.status === 'RUNNING') {
    const isClaimed = job.lease_until instanceof Date && typeof job.claim_token === 'string';
    return isClaimed ? undefined : 'status is RUNNING without a claim';
  }
  if (job.status !== 'PENDING') return undefined;
  if (!(job.next_run_at instanceof Date)) return 'next_run_at is missing or invalid';
  if (job.lane === 'long')
    return [1, 2, 3].includes(job.priority as number) ? undefined : 'priority is missing or invalid';
  if (job.lane !== 'fast') return `unknown lane ${String(job.lane)}`;
  if (typeof job.order_key !== 'string') return 'order_key is missing or invalid';
  if (typeof job.bytes !== 'number') return 'the bytes field is missing or invalid';
  const { partition } = job;
  const isInRange = Number.isInteger(partition) && (partition as number) >= 0 && (partition as number) < partitions;
  return isInRange ? undefined : `partition is not between 0 and ${partitions - 1}`;
}
