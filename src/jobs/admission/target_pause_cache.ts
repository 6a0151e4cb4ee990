/**
 * This pod's cache of one target's pause state. Local changes are queued and written to `job_targets` in order. A
 * failed write is retried.
 */
import type { Ramp, ProbeTimes } from '../policy/pause_rules.js';
import type { TargetDoc } from '../store/jobs.schema.js';

export interface CachedPause extends ProbeTimes {
  readonly by: TargetDoc['by'];
  /** Start of the pause, in epoch milliseconds. */
  readonly since: number;
  readonly reason: string;
  /** Identifies the latest failure of an automatic pause, and serves as a fencing token. An admin pause has none. */
  readonly token?: string;
  readonly cause?: string;
}

/** A permit to send one probe job to a paused target. */
export interface Probe {
  readonly token: string;
  readonly until: Date;
}

type Write = () => Promise<void>;

export class PauseCache {
  pause: CachedPause | undefined;
  /**
   * This pod's latest permit to send a circuit-breaker probe. Cleared when a newer failure is recorded or the pause
   * ends.
   */
  permit: Probe | undefined;
  ramp: Ramp | undefined;
  /** When the last pause ended, in epoch milliseconds. 0 if this pod knows of no pause. */
  openSince = 0;
  /** True while this pod is requesting the permit for a circuit-breaker probe. Prevents concurrent requests. */
  isRequestingPermit = false;
  /** Incremented whenever the cached pause changes. If that happens during a query, the query's result is stale. */
  revision = 0;
  private readonly unwritten: Write[] = [];
  private writing: Promise<void> | undefined;

  constructor(
    readonly target: string,
    private readonly onError: (error: unknown) => void,
  ) {}

  set(pause: CachedPause | undefined): void {
    this.revision++;
    this.pause = pause;
    if (pause?.token === undefined || pause.token !== this.permit?.token) this.permit = undefined;
  }

  /** Queues a write and sends it in the background. */
  write(write: Write): void {
    this.unwritten.push(write);
    void this.flush();
  }

  /** True if no write is queued. */
  get isFlushed(): boolean {
    return this.unwritten.length === 0;
  }

  /** True if no other write is queued behind the current one. Its result then reflects all local changes. */
  get isLastWrite(): boolean {
    return this.unwritten.length === 1;
  }

  /** Writes the queued pause changes. Resolves when all are written or a write has failed. Never rejects. */
  async flush(): Promise<void> {
    if (this.isFlushed) return;
    await (this.writing ??= this.send());
  }

  private async send(): Promise<void> {
    try {
      while (!this.isFlushed) {
        await this.unwritten[0]!();
        this.unwritten.shift();
      }
    } catch (error) {
      this.onError(error);
    } finally {
      this.writing = undefined;
    }
  }
}

export function pauseFromDoc(doc: TargetDoc | undefined): CachedPause | undefined {
  if (doc?.state !== 'paused') return undefined;
  const { by, reason } = doc;
  const since = doc.since.getTime();
  if (by === 'admin') return { by, since, reason, probe_at: Infinity, probe_until: 0 };
  return {
    by,
    since,
    reason,
    ...(doc.token !== undefined && { token: doc.token }),
    ...(doc.cause !== undefined && { cause: doc.cause }),
    probe_at: doc.probe_at?.getTime() ?? 0,
    probe_until: doc.probe_until?.getTime() ?? 0,
  };
}

export function isSamePause(a: CachedPause | undefined, b: CachedPause | undefined): boolean {
  const keys = ['by', 'since', 'reason', 'token', 'probe_at', 'probe_until'] as const;
  return a === b || (a !== undefined && b !== undefined && keys.every((key) => a[key] === b[key]));
}
