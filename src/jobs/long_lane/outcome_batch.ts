/**
 * Writes the outcomes of the long lane in batches: a busy lane would otherwise send one command per row.
 *
 * While the database is away, an outcome is tried again until it is written. The claim of its row is renewed meanwhile,
 * because the run does not end before `submit` resolves.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { emptyOutcome, JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';

/** How long the `on_end` hook of one row may hold up the next such row, in ms. */
const HOOK_PATIENCE_MS = 1_000;
/** A write that nobody answers must not hold up those behind it for a minute. */
const WRITE_PATIENCE_MS = 5_000;

@Injectable()
export class OutcomeBatch {
  private readonly group: GroupCommit<PreparedOutcome, 'written' | 'locked'>;
  /** Rows that end with a call of `on_end`: a hook that hangs must not hold up the other outcomes of the pod. */
  private readonly dying: GroupCommit<PreparedOutcome, 'written' | 'locked'>;
  private readonly waits = new Set<() => void>();
  private givenUp = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {
    const write = async (batch: readonly PreparedOutcome[]): Promise<('written' | 'locked')[]> => {
      const end = await this.writeUntilDone(merge(batch));
      return batch.map(() => end);
    };
    this.group = new GroupCommit({ write, patience: { clock, ms: WRITE_PATIENCE_MS } });
    this.dying = new GroupCommit({ write, most: 1, patience: { clock, ms: HOOK_PATIENCE_MS } });
  }

  /** Resolves once the outcome is written, or given up. Never rejects. */
  async submit(prepared: PreparedOutcome): Promise<void> {
    const end = await (prepared.dead.length + prepared.removed.length > 0 ? this.dying : this.group).submit(prepared);
    if (end === 'written') return;
    // Somebody else's transaction holds one of the batch: each goes on by itself, and holds up no other.
    prepared.repeated = true;
    while ((await this.writeUntilDone(prepared)) === 'locked');
  }

  /** Tries unwritten outcomes at once instead of after the wait. */
  hurry(): void {
    for (const cut of this.waits) cut();
  }

  /** The pod ends: an outcome whose write fails now is not tried again, and its row is reclaimed as after a crash. */
  giveUp(): void {
    this.givenUp = true;
    this.hurry();
  }

  private async writeUntilDone(merged: PreparedOutcome): Promise<'written' | 'locked'> {
    for (let tries = 0; ; tries++) {
      try {
        await this.outcome.write(merged);
        return 'written';
      } catch (error) {
        if (tries === 0) this.events.emit({ type: 'outcome_kept', target: merged.scope.target, error });
        if (this.givenUp) return 'written';
        if (isLocked(error)) return 'locked';
        await this.wait(this.config.long_lane.error_poll_ms);
      }
    }
  }

  private wait(ms: number): Promise<void> {
    return new Promise<void>((resolve) => {
      const cut = (): void => {
        timer.cancel();
        this.waits.delete(cut);
        resolve();
      };
      const timer = this.clock.after(ms, cut);
      this.waits.add(cut);
    });
  }
}

function merge(all: readonly PreparedOutcome[]): PreparedOutcome {
  const merged = emptyOutcome({ target: [...new Set(all.map(({ scope }) => scope.target))].join(' ') });
  for (const each of all) {
    merged.completed.push(...each.completed);
    merged.delivered.push(...each.delivered);
    merged.operations.push(...each.operations);
    merged.rows.push(...each.rows);
    merged.deaths.push(...each.deaths);
    merged.dead.push(...each.dead);
    merged.removed.push(...each.removed);
    merged.release.push(...each.release);
    merged.events.push(...each.events);
  }
  return merged;
}
