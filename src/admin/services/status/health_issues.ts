/**
 * Pure functions that derive the overview's issues from the state of targets, pods and schedules.
 * `jobs/policy/alert_rules.ts` decides which issues need attention.
 */
import type * as Api from '../../contract/index.js';
import { MAY_HAVE_ARRIVED } from '../../../jobs/policy/dead_job_causes.js';
import { couldRunSince, findUnservedPartitions, type Issue } from '../../../jobs/policy/alert_rules.js';
import type { DeadGroupSample } from '../jobs/dead_job_groups.service.js';

const HOUR_MS = 3_600_000;

/** The fields of a schedule that issue detection needs. */
export interface ScheduleHealth {
  readonly code: string;
  readonly enabled: boolean;
  readonly orphaned: boolean;
  readonly retry_count?: number;
  readonly next_run_at?: Date;
  readonly runs: readonly {
    readonly slot: Date;
    readonly result: string;
    readonly run_now?: true;
    readonly attempts?: number;
    readonly started_at?: Date;
    readonly error?: string;
  }[];
}

/** A target's state with its job counts. */
export type TargetWithCounts = Api.TargetStatus<Date> & Api.TargetSummary<Date>;

export interface IssueInputs {
  readonly now: Date;
  readonly targets: readonly TargetWithCounts[];
  readonly dead: DeadGroupSample;
  readonly reasons: ReadonlyMap<string, Api.WaitReasonCounts>;
  readonly partitions: readonly Api.PartitionState<Date>[];
  readonly pods: readonly Api.PodState<Date>[];
  readonly schedules: readonly ScheduleHealth[];
  readonly ownerless: readonly number[];
}

export function findIssues(inputs: IssueInputs): Issue[] {
  const live = inputs.pods.filter((pod) => pod.live);
  const schedules = inputs.schedules.flatMap(scheduleIssues);
  return [
    ...(live.length === 0 ? [{ kind: 'no_pods' } as const] : unservedIssues(inputs, live)),
    ...deadJobIssues(inputs.dead, schedules),
    ...schedules,
    ...inputs.targets.flatMap((target) => targetIssues(target, live.length > 0)),
    ...inputs.pods.filter((pod) => !pod.live && elapsedMs(inputs.now, pod.heartbeat_at) < HOUR_MS).map(lostPodIssue),
    ...waitIssues(inputs.reasons),
  ];
}

const elapsedMs = (now: Date, time: Date): number => now.getTime() - time.getTime();
const lostPodIssue = ({ pod, heartbeat_at }: Api.PodState<Date>): Issue => ({
  kind: 'pod_lost',
  pod,
  since: heartbeat_at,
});

function unservedIssues({ now, partitions, ownerless }: IssueInputs, live: readonly Api.PodState<Date>[]): Issue[] {
  const abandoned = findUnservedPartitions(ownerless, { partitions, live, now });
  return abandoned.length === 0 ? [] : [{ kind: 'unserved', partitions: abandoned }];
}

/**
 * Returns one issue for each target that has dead jobs. Omits the target of a schedule that already has a
 * `schedule_failed` issue, because both issues would report the same failure.
 */
function deadJobIssues({ groups, truncated }: DeadGroupSample, schedules: readonly Issue[]): Issue[] {
  const targets = new Set(groups.map(({ target }) => target));
  for (const issue of schedules) if (issue.kind === 'schedule_failed') targets.delete(`schedule:${issue.code}`);
  return [...targets].map((target): Issue => {
    const targetGroups = groups
      .filter((group) => group.target === target)
      .sort((a, b) => b.count.count - a.count.count);
    const [largest] = targetGroups;
    const more = truncated.has(target);
    const maybeDelivered = targetGroups.filter((group) =>
      (MAY_HAVE_ARRIVED as readonly string[]).includes(group.class),
    );
    return {
      kind: 'dead_jobs',
      target,
      since: new Date(Math.min(...targetGroups.map(({ first }) => first.getTime()))),
      count: sumCounts(
        targetGroups.map(({ count }) => count),
        more,
      ),
      may_have_arrived: sumCounts(
        maybeDelivered.map(({ count }) => count),
        more && maybeDelivered.length > 0,
      ),
      error: largest!.last_error ?? largest!.error,
      error_count: largest!.count,
    };
  });
}

export const sumCounts = (counts: readonly Api.Count[], more = false): Api.Count => ({
  count: counts.reduce((all, { count }) => all + count, 0),
  at_least: more || counts.some(({ at_least }) => at_least),
});

function scheduleIssues({ code, enabled, orphaned, retry_count = 1, next_run_at, runs }: ScheduleHealth): Issue[] {
  if (!enabled) return [];
  if (orphaned) return [{ kind: 'schedule_orphaned', code }];
  // Find the latest run that succeeded or failed. Include successful manual runs, because they show that an earlier
  // failure is resolved. Ignore failed manual runs, because the admin who started the run already knows the result.
  const last = runs.filter(({ result, run_now }) => result === 'success' || (result === 'failure' && !run_now)).at(-1);
  const { slot, started_at, attempts = 0, error } = last ?? {};
  if (last?.result !== 'failure' || attempts < retry_count) return [];
  const more = { ...(error !== undefined && { error }), ...(next_run_at && { next_run_at }) };
  return [{ kind: 'schedule_failed', code, slot: slot!, since: started_at ?? slot!, runs: attempts, ...more }];
}

function targetIssues(target: TargetWithCounts, hasLivePods: boolean): Issue[] {
  const { name, known, state, paused_by, reason = '', actor, waiting } = target;
  const { oldest_due_at, resumed_at, next_probe_at } = target;
  if (state === 'paused') {
    const pause = { target: name, since: target.since!, reason, waiting };
    if (paused_by === 'admin') return [{ kind: 'target_paused', ...pause, ...(actor !== undefined && { actor }) }];
    const times = {
      ...(oldest_due_at && { oldest_due_at }),
      ...(resumed_at && { resumed_at }),
      ...(next_probe_at && { next_probe_at }),
    };
    return [{ kind: 'target_down', ...pause, ...times }];
  }
  if (waiting.count === 0 || !hasLivePods) return [];
  if (!known) return [{ kind: 'unknown_target', target: name, waiting }];
  if (!oldest_due_at) return [];
  const since = couldRunSince(oldest_due_at, actor === undefined ? resumed_at : target.since);
  return [{ kind: 'backlog', target: name, since, oldest_due_at, waiting }];
}

function waitIssues(reasons: ReadonlyMap<string, Api.WaitReasonCounts>): Issue[] {
  const retries = sumCounts([...reasons.values()].map(({ retry }) => retry));
  const limited = [...reasons].filter(([, counts]) => counts.rate_limited.count > 0);
  return [
    ...(retries.count > 0 ? [{ kind: 'retries', waiting: retries } as const] : []),
    ...limited.map(([target, counts]) => ({ kind: 'rate_limited', target, waiting: counts.rate_limited }) as const),
  ];
}
