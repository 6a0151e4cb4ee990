/**
 * Writes long-lane outcomes in batches, so that a busy lane does not send one command per job.
 *
 * A failed write is retried until it succeeds. The pod keeps renewing a job's claim until the job's outcome is written.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { emptyOutcome, JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';

/**
 * Outcomes that may call an `on_end` hook are written one at a time. If one takes longer than this, the next is written
 * without waiting for it.
 */
const HOOK_MAX_WAIT_MS = 1_000;
/** If writing a batch of outcomes takes longer than this, the next batch is sent without waiting for it. */
const WRITE_MAX_WAIT_MS = 5_000;

@Injectable()
export class OutcomeBatch {
  private readonly group: GroupCommit<PreparedOutcome, 'written' | 'locked'>;
  /** A separate queue for outcomes that may call `on_end`, so that a hanging hook does not delay other outcomes. */
  private readonly hookGroup: GroupCommit<PreparedOutcome, 'written' | 'locked'>;
  private readonly waits = new Set<() => void>();
  private isStopped = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {
    const write = async (batch: readonly PreparedOutcome[]): Promise<('written' | 'locked')[]> => {
      const result = await this.writeUntilDone(merge(batch));
      return batch.map(() => result);
    };
    this.group = new GroupCommit({ write, maxWait: { clock, ms: WRITE_MAX_WAIT_MS } });
    this.hookGroup = new GroupCommit({ write, maxItems: 1, maxWait: { clock, ms: HOOK_MAX_WAIT_MS } });
  }

  /** Resolves when the outcome is written, or when retries stop on shutdown. Never rejects. */
  async submit(prepared: PreparedOutcome): Promise<void> {
    const result = await (prepared.dead.length + prepared.removed.length > 0 ? this.hookGroup : this.group).submit(
      prepared,
    );
    if (result === 'written') return;
    // Another transaction has locked a job in the batch. Retry each outcome separately, so that only that job waits.
    prepared.repeated = true;
    while ((await this.writeUntilDone(prepared)) === 'locked');
  }

  /** Retries failed writes now, without waiting for the retry delay. */
  retryNow(): void {
    for (const wake of this.waits) wake();
  }

  /**
   * Call on shutdown. Failed outcome writes get one last try. If that fails too, the job is later reclaimed as if this
   * pod had crashed.
   */
  stopRetrying(): void {
    this.isStopped = true;
    this.retryNow();
  }

  private async writeUntilDone(merged: PreparedOutcome): Promise<'written' | 'locked'> {
    for (let tries = 0; ; tries++) {
      try {
        await this.outcome.write(merged);
        return 'written';
      } catch (error) {
        if (tries === 0) this.events.emit({ type: 'outcome_kept', target: merged.scope.target, error });
        if (this.isStopped) return 'written';
        if (isLocked(error)) return 'locked';
        await this.wait(this.config.long_lane.error_poll_ms);
      }
    }
  }

  private wait(ms: number): Promise<void> {
    return new Promise<void>((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.waits.delete(wake);
        resolve();
      };
      const timer = this.clock.after(ms, wake);
      this.waits.add(wake);
    });
  }
}

function merge(all: readonly PreparedOutcome[]): PreparedOutcome {
  const merged = emptyOutcome({ target: [...new Set(all.map(({ scope }) => scope.target))].join(' ') });
  for (const each of all) {
    merged.completed.push(...each.completed);
    merged.delivered.push(...each.delivered);
    merged.operations.push(...each.operations);
    merged.jobs.push(...each.jobs);
    merged.deaths.push(...each.deaths);
    merged.dead.push(...each.dead);
    merged.removed.push(...each.removed);
    merged.release.push(...each.release);
    merged.events.push(...each.events);
  }
  return merged;
}
