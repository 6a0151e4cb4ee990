/** Reconstructs why a job became DEAD. Databases in data format 1 do not store that cause. */
import { DEATH_CLASSES, deathOf, type Death, type DeathClass } from '../jobs/policy/dead_job_causes.js';
import type { JobDoc } from '../jobs/store/jobs.schema.js';

export type DeadJob = Pick<JobDoc, 'target' | 'code' | 'last_error' | 'history' | 'closed_at'>;

export function reconstructDeath(job: DeadJob): Death {
  return deathOf(job, deathClassOf(job), job.last_error ?? '');
}

/**
 * Reads the cause from the history entry of the job's final run. If that entry is missing (for example, because
 * `history_size` is 0), returns `unknown`. A bulk retry then treats the job as possibly delivered.
 */
function deathClassOf({ history, closed_at }: DeadJob): DeathClass {
  const last = history?.at(-1);
  if (!last || last.at.getTime() !== closed_at?.getTime()) return 'unknown';
  return DEATH_CLASSES.find((name) => name === last.class) ?? 'unknown';
}
