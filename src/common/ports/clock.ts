/**
 * Due times, leases and schedules use the database's clock, so a wrong wall clock on a pod does no harm (invariant 13
 * in docs/how-it-works.md). `sync()` measures the offset between the pod's monotonic clock and the database's clock.
 * `now()` adds that offset to the monotonic time. A pod uses only `monotonic()` to decide whether its lease is still
 * valid.
 *
 * Code outside this folder must not call `Date.now()`, `new Date()` or `performance.now()`. The architecture test
 * enforces this.
 */
/** The engine's source of time and timers. Inject it with the `CLOCK` token. */
export interface Clock {
  /** Returns the current time by the database's clock. Sends no query. */
  now(): Date;
  /** Returns monotonic time in ms. Use it only to measure durations. */
  monotonic(): number;
  /** Measures the offset to the database's clock again. Tries up to three times if replies are slow. */
  sync(): Promise<void>;
  /** Calls `callback` once, after `ms` milliseconds. */
  after(ms: number, callback: () => void): Timer;
}

export interface Timer {
  cancel(): void;
}

/** Injection token of the engine's `Clock`. */
export const CLOCK = Symbol('sidelane.clock');

/**
 * Maximum duration of a query for the database's time. A slower reply is discarded, because the error of the measured
 * clock offset can be up to half of the query's duration.
 */
const MAX_ROUND_TRIP_MS = 2_000;
const MAX_SYNC_ATTEMPTS = 3;

/**
 * The clock could not be synced: every query for the database's time took too long, because the database or this pod
 * stalled. The previous clock offset stays in use.
 */
export class DatabaseTooSlow extends Error {
  constructor(fastestMs: number, maxMs: number) {
    super(
      `cannot sync with the database clock: the fastest of ${MAX_SYNC_ATTEMPTS} replies took ${Math.round(fastestMs)} ms, at most ${maxMs} allowed`,
    );
    this.name = 'DatabaseTooSlow';
  }
}

export type ReadDatabaseTime = () => Promise<Date>;

export class DatabaseClock implements Clock {
  /** Database time minus monotonic time, in ms. Undefined until the first `sync`. */
  private offset: number | undefined;

  constructor(
    private readonly readDatabaseTime: ReadDatabaseTime,
    private readonly source: { wall(): number; monotonic(): number } = systemTime,
    /** A query for the database's time is discarded if it takes longer than this. */
    private readonly maxRoundTripMs = MAX_ROUND_TRIP_MS,
  ) {}

  now(): Date {
    // Jobs that are enqueued during startup, before the first `sync`, use the pod's wall clock.
    if (this.offset === undefined) return new Date(this.source.wall());
    return new Date(Math.round(this.offset + this.source.monotonic()));
  }

  monotonic(): number {
    return this.source.monotonic();
  }

  /**
   * Measures the offset to the database's clock. Repeats the query if the reply is slow, and throws `DatabaseTooSlow`
   * if all replies are slow.
   *
   * A slow reply can mean that the pod stalled before it read the reply. With such a reply, `now()` would be behind the
   * database's clock by half of the stall's duration. The pod's leases would then expire earlier than the pod expects.
   */
  async sync(): Promise<void> {
    let fastestMs = Infinity;
    for (let attempt = 0; attempt < MAX_SYNC_ATTEMPTS; attempt++) {
      const before = this.source.monotonic();
      const databaseTime = await this.readDatabaseTime();
      const after = this.source.monotonic();
      fastestMs = Math.min(fastestMs, after - before);
      if (after - before > this.maxRoundTripMs) continue;
      // Assume that the database read its clock in the middle of the round trip. The error is then at most half of the
      // round-trip time.
      this.offset = databaseTime.getTime() - (before + after) / 2;
      return;
    }
    throw new DatabaseTooSlow(fastestMs, this.maxRoundTripMs);
  }

  after(ms: number, callback: () => void): Timer {
    return machineTimers.after(ms, callback);
  }
}

/** Node's timers overflow above this delay and fire immediately. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Real timers, for waits that start before a `Clock` exists or that a fake clock must not affect. They do not keep the
 * process alive.
 */
export const machineTimers: Pick<Clock, 'after' | 'monotonic'> = {
  monotonic: () => performance.now(),
  after(ms, callback) {
    let handle: NodeJS.Timeout;
    const arm = (remainingMs: number): void => {
      const step = Math.min(remainingMs, MAX_TIMER_MS);
      handle = setTimeout(() => (remainingMs > step ? arm(remainingMs - step) : callback()), step);
      handle.unref();
    };
    arm(ms);
    return { cancel: () => clearTimeout(handle) };
  },
};

/**
 * Timers for database timeouts. They fire one event loop iteration later than normal timers. After a process stall,
 * Node runs expired timers before it reads from sockets. A normal timer would therefore report a timeout even if the
 * reply has already arrived.
 *
 * Do not use these timers to abort a request to another service. During the extra iteration, the code could resume and
 * send the request after its timeout.
 */
export const replyTimers: Pick<Clock, 'after'> = {
  after(ms, callback) {
    let immediate: NodeJS.Immediate | undefined;
    const timer = machineTimers.after(ms, () => (immediate = setImmediate(callback)));
    return {
      cancel: () => {
        timer.cancel();
        clearImmediate(immediate);
      },
    };
  },
};

/** The local machine's clocks. */
export const systemTime = { wall: () => Date.now(), monotonic: () => performance.now() };
