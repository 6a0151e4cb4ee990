/** Response types of `/partitions`, `/pods` and `/events`. */
import type { Attribution } from './common.js';

export interface InflightBatch<Time = string> {
  target: string;
  mode?: string;
  jobs: number;
  at: Time;
}

export interface PartitionState<Time = string> {
  partition: number;
  owner: string | null;
  lease_until: Time | null;
  /** True if the owner's lease has not expired. */
  owned: boolean;
  inflight: InflightBatch<Time>[];
}

export interface PodState<Time = string> {
  pod: string;
  host: string;
  /** The pod's Node.js version. */
  node: string;
  lanes: string[];
  started_at: Time;
  heartbeat_at: Time;
  targets?: string[];
  long_targets?: string[];
  live: boolean;
  /** Set if an admin has told the pod to drain: to finish its running jobs and take no new ones. */
  quiet?: Attribution<Time>;
}

/**
 * Opaque values that show whether data has changed. A client reloads its data when a value differs from the one that it
 * received before.
 */
export interface ChangeTokens {
  /** Changes when a job is enqueued. */
  jobs?: string;
  /** Changes when a job becomes DEAD. */
  dead?: string;
  /** Changes after an admin action, or when the engine pauses or resumes a target. */
  changes?: string;
}

/** The data of one change notification. The server sends it as a server-sent event named `pulse`. */
export interface ChangeNotification<Time = string> extends ChangeTokens {
  at: Time;
}
