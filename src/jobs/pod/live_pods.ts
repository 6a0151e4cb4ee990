/**
 * Tracks how many pods accept new work, and this pod's position among them when sorted by id. Each heartbeat updates
 * both values.
 */
import { Injectable } from '@nestjs/common';
import type { Share } from '../policy/choose_jobs_to_claim.js';

@Injectable()
export class LivePods {
  /** Until the first heartbeat, this pod assumes that it is the only one. */
  share: Share = { rank: 0, count: 1 };
  /** True if an admin is draining this pod: running jobs continue, but no new ones start. */
  quiet = false;

  update(pods: readonly string[], self: string): void {
    const sorted = [...new Set([...pods, self])].sort();
    this.share = { rank: sorted.indexOf(self), count: sorted.length };
  }
}
