/** Response types of `/overview`. */
import type { Count } from './common.js';
import type { TargetStatus, Totals } from './targets.js';

/** An issue on the overview. The engine's alert rules in `jobs/policy/alert_rules.ts` explain each kind. */
export type Issue<Time = string> =
  | {
      kind: 'dead_jobs';
      target: string;
      since: Time;
      count: Count;
      may_have_arrived: Count;
      error: string;
      error_count: Count;
    }
  | { kind: 'schedule_failed'; code: string; slot: Time; since: Time; error?: string; runs: number; next_run_at?: Time }
  | { kind: 'schedule_orphaned'; code: string }
  | { kind: 'target_paused'; target: string; since: Time; actor?: string; reason: string; waiting: Count }
  | {
      kind: 'target_down';
      target: string;
      since: Time;
      reason: string;
      waiting: Count;
      oldest_due_at?: Time;
      resumed_at?: Time;
      next_probe_at?: Time;
    }
  | { kind: 'unserved'; partitions: readonly number[] }
  | { kind: 'unknown_target'; target: string; waiting: Count }
  | { kind: 'no_pods' }
  | { kind: 'backlog'; target: string; since: Time; oldest_due_at: Time; waiting: Count }
  | { kind: 'pod_lost'; pod: string; since: Time }
  | { kind: 'retries'; waiting: Count }
  | { kind: 'rate_limited'; target: string; waiting: Count };

export interface TargetSummary<Time = string> extends Pick<TargetStatus, 'name' | 'state'> {
  waiting: Count;
  running: Count;
  dead: Count;
  oldest_due_at?: Time;
}

export interface PodSummary<Time = string> {
  pod: string;
  live: boolean;
  heartbeat_at: Time;
  partitions: number;
  running: number;
  /** True while the pod is draining: it finishes its running jobs and takes no new ones. */
  quiet: boolean;
}

export interface PartitionSummary {
  partition: number;
  /** The partition's owner, or null if it has none. */
  pod: string | null;
  sending: number;
}

export interface Overview<Time = string> {
  at: Time;
  /** Issues that need attention, most urgent first. */
  needs: Issue<Time>[];
  /** Issues that the engine handles automatically. */
  handled: Issue<Time>[];
  targets: TargetSummary<Time>[];
  pods: PodSummary<Time>[];
  partitions: PartitionSummary[];
  last_hour: Totals;
}
