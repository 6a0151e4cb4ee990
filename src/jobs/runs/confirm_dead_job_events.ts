/**
 * Ensures that a `dead` event is emitted only for a job that really became DEAD. This can require a query, for two
 * reasons. A bulk write does not report which jobs it matched. And a retried write does not match the jobs that its
 * first attempt already changed.
 */
import type { JobsEvent } from '../jobs.events.js';
import { JobStatus } from '../jobs.types.js';
import type { JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { readFinalStates } from '../store/outcome.store.js';

/** A job that is about to become DEAD. The `at` field holds the time that will be stored in `closed_at`. */
export interface PendingDeath {
  readonly job: JobDoc;
  readonly at: Date;
  readonly event: JobsEvent;
}

/**
 * Returns the `dead` events of the jobs that really became DEAD. It queries the jobs to find out, unless the first
 * write matched all of them (`allMatched`).
 */
export async function confirmDeadEvents(
  collections: JobsCollections,
  deaths: readonly PendingDeath[],
  allMatched: boolean,
): Promise<JobsEvent[]> {
  if (allMatched || deaths.length === 0) return deaths.map(({ event }) => event);
  const ends = await readFinalStates(
    collections,
    deaths.map(({ job }) => job),
  );
  const isDead = ({ job, at }: PendingDeath): boolean => {
    const end = ends.get(job._id.toHexString());
    return end?.status === JobStatus.dead && end.closed_at?.getTime() === at.getTime();
  };
  return deaths.filter(isDead).map(({ event }) => event);
}
