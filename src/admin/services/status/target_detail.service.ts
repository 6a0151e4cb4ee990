/** Builds the `/targets/:name` response: a target's state, settings, pods and wait reasons. */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { retryDelayMs } from '../../../jobs/policy/retry_backoff.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readLivePods } from '../../../jobs/store/health.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import type { RegisteredTarget } from '../../../jobs/targets/target_options.js';
import { TargetStates } from './list_and_pause_targets.service.js';
import { WaitReasons } from '../jobs/wait_reasons.service.js';

@Injectable()
export class TargetDetails {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
    @Inject(TargetStates) private readonly states: TargetStates,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  /** Throws 404 `not_found` for an unknown target. */
  async read(name: string): Promise<Api.TargetDetail<Date>> {
    const state = await this.states.get(name);
    const since = new Date(this.clock.now().getTime() - this.config.lease.worker_ttl_ms);
    const [live, { reasons }] = await Promise.all([readLivePods(this.collections, since), this.reasons.count(name)]);
    const registered = this.registry.get(name);
    return {
      ...state,
      // A pod with too many targets does not list them in its heartbeat. Assume that such a pod runs this target.
      pods: live.filter(({ targets }) => targets?.includes(name) ?? true).map(({ pod_id }) => pod_id),
      ...(registered && { settings: settingsOf(registered) }),
      wait_reasons: reasons,
    };
  }
}

const MAX_LISTED_DELAYS = 20;

function settingsOf(target: RegisteredTarget): Api.TargetSettings {
  const { max_attempts, retry, timeout_ms, max_in_flight, max_running, rate_limit, keep_done_ms, keep_dead_ms } =
    target;
  return {
    max_attempts,
    retry_delays_ms: Array.from({ length: Math.min(MAX_LISTED_DELAYS, max_attempts - 1) }, (_, index) =>
      retryDelayMs(index + 1, retry, 'base_ms' in retry ? 1 : 0),
    ),
    timeout_ms,
    max_in_flight,
    ...(max_running !== undefined && { max_running }),
    ...(rate_limit && { rate_limit: { limit: rate_limit.limit, window_ms: rate_limit.window_ms } }),
    ...(keep_done_ms !== undefined && { keep_done_ms }),
    ...(keep_dead_ms !== undefined && { keep_dead_ms }),
  };
}
