/**
 * Watches for problems of the engine. Each is told as an event when it begins, every few minutes while it lasts, and
 * when it is over. `degraded` never means "restart this pod": most problems concern all pods, and a restart would take
 * away one that works. Asks the database once a minute.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { EventLoopWatch } from '../../common/ports/event_loop.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { TIMED_OUT, withTimeout } from '../../common/async/timeout.js';
import { JobsEvents, type HealthProblem } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { logText } from '../policy/log_text.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { OutageGrace } from '../pod/outage_grace.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import { OwnershipCheck } from './ownership_check.js';

export interface HealthReport {
  readonly status: 'up' | 'degraded';
  readonly details: {
    /** Empty when all is well. `since`: the database's time. `count`: of partitions, targets or loops. */
    readonly problems: Readonly<Partial<Record<HealthProblem, { since: Date; count: number; detail: string }>>>;
    /** Per loop: for how long a round without an error is overdue, in ms. */
    readonly loops_late_ms: Readonly<Record<string, number>>;
    /** Longest time in the last 30 to 60 s for which the event loop was blocked, in ms. */
    readonly event_loop_blocked_ms: number;
  };
}

interface Problem {
  since: Date;
  toldAt: number;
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

/** How often the loops and the event loop are checked, which costs no command. */
const TICK_MS = 10_000;
const WINDOW_MS = 30_000;
/** Wait after a look at the database that failed, or found something unconfirmed. */
const SOON_MS = 20_000;
const ANSWER_MS = 10_000;
const SHOWN = 5;
const NO_MAJORITY: Finding = {
  count: 1,
  detail: 'no majority of MongoDB members acknowledges writes: members are down, cut off or lagging',
};

@Injectable()
export class EngineHealth {
  readonly loop: RunLoop;
  private readonly problems = new Map<HealthProblem, Problem>();
  private readonly eventLoop = new EventLoopWatch();
  private lookAt = 0;
  private turnAt = 0;
  private stopping = false;
  private giveUp: (() => void) | undefined;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(EngineLoops) private readonly loops: EngineLoops,
    @Inject(OwnershipCheck) private readonly ownership: OwnershipCheck,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    // The connections of the engine's own client may all be waiting for the majority.
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
  ) {
    this.loop = loops.open('health', TICK_MS, () => this.runOnce());
  }

  start(): void {
    this.eventLoop.start();
    // Not at once: a pod that boots has had no heartbeat yet, and owns no partitions.
    this.lookAt = this.clock.monotonic() + Math.min(SOON_MS, this.config.health.check_ms);
    this.loop.start();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    this.giveUp?.(); // a database that does not answer must not hold up the shutdown
    await this.loop.stop();
    this.eventLoop.stop();
  }

  /** Costs no command: the loop asks the database. */
  check(): HealthReport {
    this.lookAround();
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

  /** One round; answers in how many ms the next is due. */
  async runOnce(): Promise<number> {
    const now = this.clock.monotonic();
    this.lookAround();
    if (now >= this.turnAt) {
      this.turnAt = now + WINDOW_MS;
      this.eventLoop.turn();
    }
    const due = now >= this.lookAt;
    if (this.doubtsMajority(due)) await this.checkMajority();
    if (due && !this.stopping) await this.askDatabase();
    return TICK_MS;
  }

  /** Heartbeats and sweeps fail without a majority, so a healthy worker needs no extra command. */
  private doubtsMajority(due: boolean): boolean {
    return this.outage.isFailing || this.problems.has('no_majority') || (due && this.config.workers === 'off');
  }

  private async checkMajority(): Promise<void> {
    // If no member answers, the problem is `database_unreachable`.
    const available = await this.withinTime(this.host.majority.isAvailable()).catch(() => true);
    if (!this.stopping) this.tell('no_majority', available ? undefined : NO_MAJORITY);
  }

  private async askDatabase(): Promise<void> {
    const { check_ms } = this.config.health;
    try {
      // A pod that only enqueues has no heartbeat, which elsewhere keeps the clock in step with the database's.
      if (this.config.workers === 'off') await this.withinTime(this.clock.sync());
      const { ownerless, unknown, unsure } = await this.withinTime(this.ownership.look());
      this.lookAt = this.clock.monotonic() + (unsure ? Math.min(SOON_MS, check_ms) : check_ms);
      this.tell('database_unreachable', undefined);
      if (this.problems.has('no_majority')) return; // reads show old heartbeats and leases
      this.tell('no_owner', listed('partitions with due rows and no live owner', ownerless));
      this.tell('unknown_target', listed('rows name targets that no live pod knows', unknown));
    } catch (error) {
      if (this.stopping) return;
      this.lookAt = this.clock.monotonic() + Math.min(SOON_MS, check_ms);
      this.tell('database_unreachable', { count: 1, detail: logText(error) });
    }
  }

  private lookAround(): void {
    const { late_ms, blocked_ms } = this.config.health;
    const late = this.loops.all().filter((loop) => loop.lateMs() > late_ms);
    this.tell(
      'loop_stalled',
      listed(
        `no good round for over ${late_ms} ms`,
        late.map((loop) => loop.name),
      ),
    );
    const blocked = Math.round(this.eventLoop.longestMs());
    this.tell('event_loop_blocked', blocked > blocked_ms ? { count: 1, detail: `for ${blocked} ms` } : undefined);
  }

  private tell(problem: HealthProblem, found: Finding | undefined): void {
    const known = this.problems.get(problem);
    const now = this.clock.monotonic();
    if (!found) {
      if (this.problems.delete(problem)) {
        this.events.emit({ type: 'health_changed', problem, state: 'ended', detail: known!.detail });
      }
      return;
    }
    const again = known !== undefined && now - known.toldAt >= this.config.health.repeat_ms;
    const toldAt = known && !again ? known.toldAt : now;
    this.problems.set(problem, { since: known?.since ?? this.clock.now(), toldAt, ...found });
    if (known && !again) return;
    this.events.emit({ type: 'health_changed', problem, state: known ? 'lasts' : 'began', detail: found.detail });
  }

  /** The driver may wait half a minute for its server, too long for a health check. */
  private async withinTime<T>(work: Promise<T>): Promise<T> {
    // `stop` ends the wait early by calling `giveUp`.
    const after: Clock['after'] = (ms, late) => this.clock.after(ms, (this.giveUp = late));
    const answer = await withTimeout({ after }, ANSWER_MS, work);
    if (answer === TIMED_OUT) throw new Error(`no answer within ${ANSWER_MS} ms`);
    return answer;
  }
}

function listed(what: string, items: readonly (string | number)[]): Finding | undefined {
  if (items.length === 0) return undefined;
  const more = items.length > SHOWN ? ` and ${items.length - SHOWN} more` : '';
  return { count: items.length, detail: `${what}: ${items.slice(0, SHOWN).join(', ')}${more}` };
}
