/**
 * Defines the operational issues that the engine reports, and which of them need attention. The console, `npx sidelane
 * doctor` and the Prometheus alerts apply the same thresholds.
 */
interface Count {
  readonly count: number;
  readonly at_least: boolean;
}

export type Issue =
  /** Dead jobs, which are not retried automatically. `error` is their most frequent error. */
  | {
      kind: 'dead_jobs';
      target: string;
      since: Date;
      count: Count;
      may_have_arrived: Count;
      error: string;
      error_count: Count;
    }
  /** The schedule's latest occurrence (`slot`) failed on all its attempts. */
  | { kind: 'schedule_failed'; code: string; slot: Date; since: Date; runs: number; error?: string; next_run_at?: Date }
  /** The schedule is enabled, but no live pod declares it. */
  | { kind: 'schedule_orphaned'; code: string }
  /** An admin paused the target. It does not resume automatically. */
  | { kind: 'target_paused'; target: string; since: Date; reason: string; waiting: Count; actor?: string }
  /** The target is unreachable and its circuit breaker is open. The engine probes it periodically. */
  | {
      kind: 'target_down';
      target: string;
      since: Date;
      reason: string;
      waiting: Count;
      oldest_due_at?: Date;
      resumed_at?: Date;
      next_probe_at?: Date;
    }
  /** These partitions have due jobs, but no pod is taking ownership of them. */
  | { kind: 'unserved'; partitions: readonly number[] }
  /** The target has waiting jobs, but no live pod has registered it. */
  | { kind: 'unknown_target'; target: string; waiting: Count }
  | { kind: 'no_pods' }
  /** A target that is not paused has due jobs. `since` is the earliest time at which the oldest job could have run. */
  | { kind: 'backlog'; target: string; since: Date; oldest_due_at: Date; waiting: Count }
  | { kind: 'pod_lost'; pod: string; since: Date }
  /** Failed jobs are waiting for a retry. */
  | { kind: 'retries'; waiting: Count }
  | { kind: 'rate_limited'; target: string; waiting: Count };

const MINUTE_MS = 60_000;
/** A target that is down for this long is unlikely to recover on its own and needs attention. */
export const DOWN_MS = 30 * MINUTE_MS;
/** An admin pause that lasts this long was probably forgotten. */
export const PAUSED_MS = 8 * 60 * MINUTE_MS;
/** Due jobs normally start within seconds, so a backlog this old needs attention. */
export const BACKLOG_MS = 5 * MINUTE_MS;

/** After a partition's lease expires, another pod normally takes over the partition in much less than this time. */
const MAX_TAKEOVER_MS = 60_000;

interface ClusterState {
  readonly partitions: readonly { readonly partition: number; readonly lease_until: Date | null }[];
  readonly live: readonly { readonly quiet?: object }[];
  readonly now: Date;
}

/**
 * Returns the partitions that no live pod is going to take over. `ownerless` lists the candidates: the partitions that
 * have due jobs but no owner.
 */
export function findUnservedPartitions(
  ownerless: readonly number[],
  { partitions, live, now }: ClusterState,
): number[] {
  const allDraining = live.every(({ quiet }) => quiet);
  const isUnserved = (lease_until: Date | null): boolean =>
    allDraining || (lease_until !== null && now.getTime() - lease_until.getTime() > MAX_TAKEOVER_MS);
  return partitions
    .filter(({ partition, lease_until }) => ownerless.includes(partition) && isUnserved(lease_until))
    .map(({ partition }) => partition);
}

/**
 * Returns the time from which a backlog's age is measured. The end of an admin pause resets the age, because the
 * accumulated jobs need time to run. Automatic pauses do not reset the age. Otherwise a target that keeps failing and
 * recovering would never raise an alert.
 */
export const couldRunSince = (oldest_due_at: Date, resumed: Date = oldest_due_at): Date =>
  resumed > oldest_due_at ? resumed : oldest_due_at;

export function needsAttention(issue: Issue, now: Date): boolean {
  const lastsFor = (ms: number, since: Date): boolean => now.getTime() - since.getTime() >= ms;
  switch (issue.kind) {
    case 'target_down': {
      // A target may keep failing and recovering, so that no single outage lasts long. So also check how long the
      // target's oldest job has been waiting.
      const { since, oldest_due_at = since, resumed_at, waiting } = issue;
      const stuck_since = couldRunSince(oldest_due_at, resumed_at);
      return waiting.count > 0 && (lastsFor(DOWN_MS, since) || lastsFor(DOWN_MS, stuck_since));
    }
    case 'target_paused':
      return issue.waiting.count > 0 && lastsFor(PAUSED_MS, issue.since);
    case 'backlog':
      return lastsFor(BACKLOG_MS, issue.since);
    case 'pod_lost':
    case 'retries':
    case 'rate_limited':
      return false;
    default:
      return true;
  }
}

/** Issue kinds, ordered from most to least harmful if ignored. */
const URGENCY: readonly Issue['kind'][] = [
  'no_pods',
  'unserved',
  'dead_jobs',
  'schedule_failed',
  'unknown_target',
  'schedule_orphaned',
  'target_down',
  'backlog',
  'target_paused',
  'pod_lost',
  'retries',
  'rate_limited',
];

/**
 * Splits issues into those that need an operator's attention and those that the engine handles itself. Both lists start
 * with the most urgent issue.
 */
export function triageIssues(issues: readonly Issue[], now: Date): { needs: Issue[]; handled: Issue[] } {
  const sorted = [...issues].sort((a, b) => URGENCY.indexOf(a.kind) - URGENCY.indexOf(b.kind));
  return {
    needs: sorted.filter((issue) => needsAttention(issue, now)),
    handled: sorted.filter((issue) => !needsAttention(issue, now)),
  };
}
