/**
 * The data that is collected after a scenario run for the invariant checks (check_all_invariants.ts), and helpers that
 * the checks share. Throughout the suite, `n` is the unique name that the test gave a job.
 */
import type { RunResult, LogLine, RunStart } from './event_log.js';

export interface ProducedJob {
  n: string;
  target: string;
  key?: string;
  version?: number;
  behaviour: string;
}

export interface RemainingJob {
  id: string;
  n: string;
  target: string;
  status: string;
  attempts: number;
  crashes: number;
  last_error?: string;
}

export interface Evidence {
  lines: readonly LogLine[];
  produced: readonly ProducedJob[];
  left: readonly RemainingJob[];
  /** The job id from each document that the `on_end` hook wrote. An id repeats if the hook wrote more than once. */
  onEndCalls: readonly string[];
  /** Admin actions that took effect. `id` is the job id. */
  audit: readonly { action: string; n: string; id: string }[];
  /** How many partitions still have an owner, or still list jobs as in flight, after all pods shut down gracefully. */
  unreleased: number;
  pods: readonly PodExit[];
  /** Whether the job is allowed to be DEAD at the end, for example because its handler rejects it. */
  expectDead(job: ProducedJob): boolean;
  /** True if the scenario injected no process faults and cut no database connections. */
  healthyPods: boolean;
  /** Jobs that an admin removed. `at` is the monotonic time at which the test saw that the job was gone. */
  removed: readonly { n: string; at: number }[];
  /**
   * Partition lease tokens, in the order in which the test first read them from the database. `at` is the time when
   * that read returned.
   */
  leaseTokens: readonly { partition: number; leaseToken: string; at: number }[];
  schedules: readonly ScheduleHistory[];
  /** The cron jobs that are still in the database. */
  slot_jobs: readonly SlotJob[];
}

/** The scheduled times (slots) that the test observed for one schedule. All times are ISO 8601 strings. */
export interface ScheduleHistory {
  code: string;
  slots: readonly string[];
  skipped: readonly string[];
  next_run_at?: string;
}

export interface SlotJob {
  id: string;
  code: string;
  slot: string;
  status: string;
}

export interface PodExit {
  name: string;
  /** The exit code, signal and last output of the pod. Set only if it exited unexpectedly. */
  unexpectedExit?: string;
  endedAt: number;
}

export interface Violation {
  invariant:
    | 'lost'
    | 'phantom' // a job or hook appeared without a commit, a hook ran twice, or a removed job ran
    | 'doubled' // an at-most-once job was delivered twice
    | 'order'
    | 'owner'
    | 'exclusive'
    | 'slot'
    | 'chain' // `ctx.complete` did not enqueue the next job atomically and exactly once
    | 'on_end' // the `on_end` hook did not commit exactly once each time a job became DEAD
    | 'dead'
    | 'died' // a pod exited unexpectedly, or failed to start or stop
    | 'trouble' // a pod had an unhandled error
    | 'state'
    | 'release'
    | 'drain'
    | 'lossy'
    | 'healthy_pods' // something failed or ran twice although no process or network fault was injected
    | 'scenario';
  text: string;
}

export type Start = Extract<LogLine, RunStart>;
export type Run = Start & { ended?: { at: number; result: RunResult } };

export function runsOf(lines: readonly LogLine[]): Run[] {
  const open = new Map<string, Run>();
  const runs: Run[] = [];
  for (const line of lines) {
    if (line.what === 'start') {
      const run: Run = { ...line };
      open.set(`${line.pod} ${line.run}`, run);
      runs.push(run);
    }
    if (line.what !== 'end') continue;
    const run = open.get(`${line.pod} ${line.run}`);
    if (run) run.ended ??= { at: line.at, result: line.result };
  }
  return runs;
}

/** Returns a function that gives the number of admin retries for a job name. */
export function retriesOf({ audit }: Pick<Evidence, 'audit'>): (n: string) => number {
  const retries = groupBy(
    audit.filter(({ action }) => action === 'job.retry'),
    ({ n }) => n,
  );
  return (n) => retries.get(n)?.length ?? 0;
}

export function groupBy<T>(list: readonly T[], name: (value: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const value of list) {
    const group = groups.get(name(value));
    if (group) group.push(value);
    else groups.set(name(value), [value]);
  }
  return groups;
}
