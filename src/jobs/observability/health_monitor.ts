/**
 * Monitors the engine. Emits a `health_changed` event when a problem begins, every `health.repeat_ms` while it lasts,
 * and when it ends. Queries the database every `health.check_ms` (one minute by default).
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { EventLoopWatch } from '../../common/ports/event_loop_delay.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { TIMED_OUT, withTimeout } from '../../common/async/timeout.js';
import { JobsEvents, type HealthProblem } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { logText } from '../policy/logged_error_text.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { OutageGrace } from '../pod/outage_grace_period.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import { OwnershipCheck } from './jobs_without_worker.js';

/** The engine's health as this pod sees it. */
export interface HealthReport {
  /** `degraded` if there is any problem. Do not restart the pod for it: most problems affect all pods. */
  readonly status: 'up' | 'degraded';
  readonly details: {
    /**
     * The current problems; empty if healthy. `since` is in database time. `count` is the number of affected
     * partitions, targets or loops.
     */
    readonly problems: Readonly<Partial<Record<HealthProblem, { since: Date; count: number; detail: string }>>>;
    /** For each background loop: how long its next successful iteration is overdue, in ms. */
    readonly loops_late_ms: Readonly<Record<string, number>>;
    /** The longest recent blockage of the event loop, in ms. The measurement covers the last 30 to 60 s. */
    readonly event_loop_blocked_ms: number;
  };
}

interface Problem {
  since: Date;
  reportedAt: number;
  count: number;
  detail: string;
}

interface Finding {
  readonly count: number;
  readonly detail: string;
}

export const HEALTH_PROBLEMS: readonly HealthProblem[] = [
  'no_owner',
  'unknown_target',
  'loop_stalled',
  'event_loop_blocked',
  'database_unreachable',
  'no_majority',
];

/** Interval for checking the background loops and the event loop. These checks do not query the database. */
const TICK_MS = 10_000;
const WINDOW_MS = 30_000;
/**
 * Shorter delay before the next database check. It applies after a failed check, and after a check that found a new
 * problem. A problem is reported only if it persists.
 */
const RECHECK_MS = 20_000;
const QUERY_TIMEOUT_MS = 10_000;
const MAX_LISTED_ITEMS = 5;
const NO_MAJORITY: Finding = {
  count: 1,
  detail: 'no majority of MongoDB members acknowledges writes: members are down, cut off or lagging',
};

/** Monitors the engine in the background. Inject it and call `check()` to build your own health endpoint. */
@Injectable()
export class EngineHealth {
  readonly loop: RunLoop;
  private readonly problems = new Map<HealthProblem, Problem>();
  private readonly eventLoop = new EventLoopWatch();
  private nextDatabaseCheckAt = 0;
  private nextWindowAt = 0;
  private stopping = false;
  private abortWait: (() => void) | undefined;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(EngineLoops) private readonly loops: EngineLoops,
    @Inject(OwnershipCheck) private readonly ownership: OwnershipCheck,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    // Use the application's MongoDB client. If most replica set members are down, all of the engine's own connections
    // may be blocked by writes that wait for a majority.
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
  ) {
    this.loop = loops.open('health', TICK_MS, () => this.runOnce());
  }

  start(): void {
    this.eventLoop.start();
    // Delay the first database check: a starting pod has sent no heartbeat yet and owns no partitions.
    this.nextDatabaseCheckAt = this.clock.monotonic() + Math.min(RECHECK_MS, this.config.health.check_ms);
    this.loop.start();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    this.abortWait?.(); // An unresponsive database must not delay the shutdown.
    await this.loop.stop();
    this.eventLoop.stop();
  }

  /** Returns the current health. Does not query the database; a background loop does that. */
  check(): HealthReport {
    this.checkLoops();
    const problems = Object.fromEntries(
      [...this.problems].map(([name, { since, count, detail }]) => [name, { since, count, detail }]),
    );
    return {
      status: this.problems.size === 0 ? 'up' : 'degraded',
      details: {
        problems,
        loops_late_ms: Object.fromEntries(this.loops.all().map((loop) => [loop.name, Math.round(loop.lateMs())])),
        event_loop_blocked_ms: Math.round(this.eventLoop.longestMs()),
      },
    };
  }

  /** Runs the checks that are due. Returns the delay until the next iteration, in ms. */
  async runOnce(): Promise<number> {
    const now = this.clock.monotonic();
    this.checkLoops();
    if (now >= this.nextWindowAt) {
      this.nextWindowAt = now + WINDOW_MS;
      this.eventLoop.startWindow();
    }
    const due = now >= this.nextDatabaseCheckAt;
    if (this.shouldCheckMajority(due)) await this.checkMajority();
    if (due && !this.stopping) await this.checkDatabase();
    return TICK_MS;
  }

  /**
   * Returns true if the pod should check whether a majority of the replica set acknowledges writes. A worker pod's
   * heartbeats and its scans for expired claims need a majority. So while they succeed, the pod can skip the check.
   */
  private shouldCheckMajority(due: boolean): boolean {
    return this.outage.isFailing || this.problems.has('no_majority') || (due && this.config.workers === 'off');
  }

  private async checkMajority(): Promise<void> {
    // If the whole replica set is unreachable, the health check reports `database_unreachable`, not `no_majority`.
    const available = await this.withQueryTimeout(this.host.majority.isAvailable()).catch(() => true);
    if (!this.stopping) this.updateProblem('no_majority', available ? undefined : NO_MAJORITY);
  }

  private async checkDatabase(): Promise<void> {
    const { check_ms } = this.config.health;
    try {
      // Worker pods sync their clock with the database on each heartbeat. An enqueue-only pod sends no heartbeats, so
      // it syncs here.
      if (this.config.workers === 'off') await this.withQueryTimeout(this.clock.sync());
      const { ownerless, unknown, hasUnconfirmed } = await this.withQueryTimeout(this.ownership.check());
      this.nextDatabaseCheckAt = this.clock.monotonic() + (hasUnconfirmed ? Math.min(RECHECK_MS, check_ms) : check_ms);
      this.updateProblem('database_unreachable', undefined);
      if (this.problems.has('no_majority')) return; // Without a majority, reads return stale heartbeats and leases.
      this.updateProblem('no_owner', toFinding('partitions with due jobs and no live owner', ownerless));
      this.updateProblem(
        'unknown_target',
        toFinding('targets of jobs or schedules that no live pod has registered', unknown),
      );
    } catch (error) {
      if (this.stopping) return;
      this.nextDatabaseCheckAt = this.clock.monotonic() + Math.min(RECHECK_MS, check_ms);
      this.updateProblem('database_unreachable', { count: 1, detail: logText(error) });
    }
  }

  private checkLoops(): void {
    const { late_ms, blocked_ms } = this.config.health;
    const late = this.loops.all().filter((loop) => loop.lateMs() > late_ms);
    this.updateProblem(
      'loop_stalled',
      toFinding(
        `loops with a successful iteration overdue by more than ${late_ms} ms`,
        late.map((loop) => loop.name),
      ),
    );
    const blocked = Math.round(this.eventLoop.longestMs());
    this.updateProblem(
      'event_loop_blocked',
      blocked > blocked_ms ? { count: 1, detail: `the event loop was blocked for ${blocked} ms` } : undefined,
    );
  }

  private updateProblem(problem: HealthProblem, finding: Finding | undefined): void {
    const existing = this.problems.get(problem);
    const now = this.clock.monotonic();
    if (!finding) {
      if (this.problems.delete(problem)) {
        this.events.emit({ type: 'health_changed', problem, state: 'ended', detail: existing!.detail });
      }
      return;
    }
    const shouldRepeat = existing !== undefined && now - existing.reportedAt >= this.config.health.repeat_ms;
    const reportedAt = existing && !shouldRepeat ? existing.reportedAt : now;
    this.problems.set(problem, { since: existing?.since ?? this.clock.now(), reportedAt, ...finding });
    if (existing && !shouldRepeat) return;
    this.events.emit({ type: 'health_changed', problem, state: existing ? 'lasts' : 'began', detail: finding.detail });
  }

  /** Applies a timeout, because the driver may wait 30 s for a server, which is too long for a health check. */
  private async withQueryTimeout<T>(work: Promise<T>): Promise<T> {
    // `stop` ends the wait early by calling `abortWait`.
    const after: Clock['after'] = (ms, late) => this.clock.after(ms, (this.abortWait = late));
    const result = await withTimeout({ after }, QUERY_TIMEOUT_MS, work);
    if (result === TIMED_OUT) throw new Error(`the database did not respond within ${QUERY_TIMEOUT_MS} ms`);
    return result;
  }
}

function toFinding(description: string, items: readonly (string | number)[]): Finding | undefined {
  if (items.length === 0) return undefined;
  const more = items.length > MAX_LISTED_ITEMS ? ` and ${items.length - MAX_LISTED_ITEMS} more` : '';
  return { count: items.length, detail: `${description}: ${items.slice(0, MAX_LISTED_ITEMS).join(', ')}${more}` };
}
