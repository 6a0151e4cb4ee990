// Checks the demo's delivery guarantees by comparing the committed events with the received events.
import { MAY_HAVE_ARRIVED } from '../../src/jobs/policy/dead_job_causes.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { AT_LEAST_ONCE_TOPIC, AT_MOST_ONCE_TOPIC, type Arrival } from './receiver_interface.js';

export type DemoJob = Pick<JobDoc, 'target' | 'status' | 'headers' | 'death'>;

export interface Evidence {
  /** The ids of the events whose transaction committed. */
  readonly committed: readonly string[];
  /** The events that the receiver got, in the order of arrival. */
  readonly arrivals: readonly Arrival[];
  /** The jobs that are still in the database. Each job sends one event. */
  readonly jobs: readonly DemoJob[];
}

export interface Counts {
  readonly enqueued: number;
  readonly delivered: number;
  /** Events that arrived although their transaction did not commit. */
  readonly uncommitted: number;
  readonly out_of_order: number;
  readonly duplicates_at_most_once: number;
  readonly duplicates_at_least_once: number;
  /** Committed events that did not arrive, and whose job is DONE or missing. */
  readonly lost: number;
  readonly dead: number;
  /**
   * The number of jobs that should not be DEAD. A job may be DEAD only if it is an at-most-once job and the outcome of
   * its send is unknown.
   */
  readonly dead_unexpected: number;
  readonly waiting: number;
}

export function countEvents({ committed, arrivals, jobs }: Evidence): Counts {
  const arrived = new Set(arrivals.map(({ event_id }) => event_id));
  const delivered = committed.filter((id) => arrived.has(id)).length;
  const unfinished = jobs.filter(({ status }) => status !== 'DONE');
  const recoverable = new Set(unfinished.map(({ headers }) => headers?.['event_id']));
  const dead = unfinished.filter(({ status }) => status === 'DEAD');
  return {
    enqueued: committed.length,
    delivered,
    uncommitted: arrived.size - delivered,
    out_of_order: countOutOfOrder(arrivals),
    duplicates_at_most_once: countDuplicates(arrivals, AT_MOST_ONCE_TOPIC),
    duplicates_at_least_once: countDuplicates(arrivals, AT_LEAST_ONCE_TOPIC),
    lost: committed.filter((id) => !arrived.has(id) && !recoverable.has(id)).length,
    dead: dead.length,
    dead_unexpected: dead.filter((job) => !isInDoubt(job)).length,
    waiting: unfinished.length - dead.length,
  };
}

const MUST_BE_ZERO = [
  'lost',
  'uncommitted',
  'out_of_order',
  'duplicates_at_most_once',
  'dead_unexpected',
  'waiting',
] as const;

/**
 * Returns the names of the counts that show a broken guarantee, such as `lost`. Also reports `delivered` if it is zero,
 * because a demo run that delivered nothing proves nothing.
 */
export function violations(counts: Counts): (keyof Counts)[] {
  const broken = MUST_BE_ZERO.filter((name) => counts[name] > 0);
  return counts.delivered === 0 ? [...broken, 'delivered'] : broken;
}

function isInDoubt({ target, death }: DemoJob): boolean {
  return target.endsWith(AT_MOST_ONCE_TOPIC) && MAY_HAVE_ARRIVED.some((cause) => cause === death?.class);
}

function countDuplicates(arrivals: readonly Arrival[], topic: string): number {
  const ids = arrivals.filter((arrival) => arrival.topic === topic).map(({ event_id }) => event_id);
  return ids.length - new Set(ids).size;
}

/** Counts events that arrived after a newer event of the same delivery order. Duplicates are ignored. */
function countOutOfOrder(arrivals: readonly Arrival[]): number {
  const seen = new Set<string>();
  const highest = new Map<string, number>();
  let count = 0;
  for (const { event_id, delivery_no, version } of arrivals) {
    if (seen.has(event_id)) continue;
    seen.add(event_id);
    if (version < (highest.get(delivery_no) ?? 0)) count++;
    else highest.set(delivery_no, version);
  }
  return count;
}
