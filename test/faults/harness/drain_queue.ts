/**
 * Waits for the queue to drain after all faults have been removed, and reports a violation if progress stalls.
 * Scheduled runs do not count as progress, because they continue even if other jobs are stuck.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { LOCKED_MS } from '../../../src/jobs/long_lane/read_due_jobs.js';
import { SUSPECT_CRASHES } from '../../../src/jobs/policy/crash_recovery.js';
import { openTransactions } from '../../support/abort_idle_transactions.js';
import { eventLogBytes, monotonicMs, readSlots, type LogLine } from './event_log.js';
import { LEASE_MS } from './pod_settings.js';
import type { World } from './scenario_environment.js';

/** The longest time that the queue may make no progress after the faults have been removed. */
export const STALL_MS = 3 * LEASE_MS;
/** Timeout for draining the queue. It is multiplied by the `--length` option. */
const DRAIN_MS = 90_000;
const SETTLE_MS = 6 * LEASE_MS;

export interface DrainSample {
  at: number;
  /** The number of PENDING and RUNNING jobs, excluding scheduled runs. */
  waiting: number;
  /**
   * Total size of the pods' event logs, without the lines of scheduled runs. If this size grows, the queue is making
   * progress.
   */
  bytes: number;
  /**
   * True if the engine has delayed all remaining jobs because it suspects that they crash their pod (poison jobs). The
   * queue may then make no progress for longer than usual.
   */
  onlyDelayedSuspects: boolean;
  /** Descriptions of the claims whose lease has expired, according to the database clock. */
  expired: readonly string[];
  /** True once a new scheduled run has succeeded after the faults were removed. */
  slotRan: boolean;
}

export type DrainState = { is: 'going' } | { is: 'over' } | { is: 'stuck'; why: string };

export class DrainWatch {
  /** The longest time without progress while jobs were waiting, in ms. */
  stallMs = 0;
  /** How long the queue took to drain, in ms. Undefined while jobs are waiting. */
  drainedMs: number | undefined;
  private progressAt: number;
  private waiting = -1;
  private bytes = -1;
  private expiredSince = new Map<string, number>();

  constructor(
    private readonly startedAt: number,
    private readonly limitMs: number,
    private readonly maxStallMs = STALL_MS,
  ) {
    this.progressAt = startedAt;
  }

  sample(sample: DrainSample): DrainState {
    const { at, waiting, bytes, onlyDelayedSuspects, expired, slotRan } = sample;
    if (waiting !== this.waiting || bytes !== this.bytes || onlyDelayedSuspects) this.progressAt = at;
    [this.waiting, this.bytes] = [waiting, bytes];
    if (waiting > 0) this.stallMs = Math.max(this.stallMs, at - this.progressAt);
    this.drainedMs = waiting > 0 ? undefined : (this.drainedMs ?? at - this.startedAt);
    this.expiredSince = new Map(expired.map((claim) => [claim, this.expiredSince.get(claim) ?? at]));
    if (waiting === 0 && expired.length === 0 && slotRan) return { is: 'over' };
    return this.checkStuck(sample);
  }

  private checkStuck({ at, waiting, expired, slotRan }: DrainSample): DrainState {
    const overdue = [...this.expiredSince].filter(([, since]) => at - since > this.maxStallMs).map(([claim]) => claim);
    if (overdue.length > 0) return { is: 'stuck', why: `expired claims were not reclaimed: ${overdue.join(', ')}` };
    if (at - this.progressAt <= this.maxStallMs && at - this.startedAt <= this.limitMs) return { is: 'going' };
    if (waiting > 0) return { is: 'stuck', why: `${waiting} jobs are still waiting` };
    if (expired.length > 0) return { is: 'stuck', why: `claims of scheduled runs have expired: ${expired.join(', ')}` };
    return { is: 'stuck', why: slotRan ? 'no progress' : 'the tick schedule did not run' };
  }
}

export interface Drained {
  ms: number;
  stallMs: number;
}

export const WAITING = { status: { $in: ['PENDING', 'RUNNING'] }, target: { $not: /^schedule:/ } } as const;

/**
 * Waits until no job is waiting or running and a new scheduled run has succeeded. Reports stuck jobs as a violation.
 */
export async function drain(world: World, length: number): Promise<Drained> {
  const startedAt = monotonicMs();
  // The engine skips a locked job for `LOCKED_MS`. So allow a longer stall if a transaction may have locked a job.
  const maxStallMs = world.locks.met ? STALL_MS + LOCKED_MS : STALL_MS;
  const watch = new DrainWatch(startedAt, DRAIN_MS * length, maxStallMs);
  const clock = await databaseClock(world);
  let slotRan = false;
  for (;;) {
    const waiting = await world.jobs.countDocuments(WAITING as object);
    const onlyDelayedSuspects = waiting > 0 && waiting === (await countDelayedSuspects(world, clock()));
    const expired = await expiredClaims(world, clock());
    slotRan ||= waiting === 0 && newSlotRan(readSlots(world.folder), startedAt);
    const bytes = eventLogBytes(world.folder);
    const state = watch.sample({ at: monotonicMs(), waiting, bytes, onlyDelayedSuspects, expired, slotRan });
    const ms = Math.round(monotonicMs() - startedAt);
    if (state.is === 'stuck') world.addViolation('drain', await describeStuckQueue(world, state.why, ms));
    if (state.is !== 'going') return { ms: Math.round(watch.drainedMs ?? ms), stallMs: watch.stallMs };
    await sleep(waiting > 5_000 ? 1_000 : 100); // poll less often if the count is expensive
  }
}

/**
 * Describes a queue that did not drain. The message includes a few of the stored documents, because some environments
 * do not keep the files that a failed scenario saves for debugging.
 */
async function describeStuckQueue(world: World, why: string, ms: number): Promise<string> {
  const options = { limit: 5, projection: { payload: 0 } } as const;
  const jobs = await world.jobs.find(WAITING as object, options).toArray();
  const slots = await world.jobs.find({ target: /^schedule:/ } as object, options).toArray();
  const schedules = await world.connection
    .collection('schedules')
    .find({}, { projection: { runs: 0 } })
    .toArray();
  const open = await openTransactions(world.connection.getClient(), world.podNames);
  return `${ms} ms after the faults were removed: ${why}; ${JSON.stringify({ jobs, slots, schedules, open })}`;
}

/**
 * Returns a function that gives the database time as the pods see it. Querying the server once is enough, because the
 * database clock does not jump while pods run.
 */
async function databaseClock(world: World): Promise<() => Date> {
  const requestedAt = monotonicMs();
  const { localTime } = (await world.connection.db!.command({ hello: 1 })) as unknown as { localTime: Date };
  return () => new Date(localTime.getTime() + world.databaseClockMs + (monotonicMs() - requestedAt));
}

/**
 * Counts the jobs that are delayed because the engine suspects that they crash their pod (poison jobs). The long lane
 * runs one such job at a time and delays the others by 10 s.
 */
const countDelayedSuspects = (world: World, now: Date): Promise<number> =>
  world.jobs.countDocuments({
    status: 'PENDING',
    lane: 'long',
    crashes: { $gte: SUSPECT_CRASHES },
    next_run_at: { $gt: now },
    target: { $not: /^schedule:/ },
  } as object);

async function expiredClaims(world: World, now: Date): Promise<string[]> {
  const projection = { target: 1, lease_until: 1 } as const;
  const jobs = await world.jobs.find({ status: 'RUNNING', lease_until: { $lte: now } }, { projection }).toArray();
  return jobs.map((job) => `${job._id.toHexString()} of ${job.target} until ${job.lease_until!.toISOString()}`);
}

/**
 * True if a new run of the `tick` schedule has succeeded. Every pod declares this schedule. A run is new if its first
 * attempt started later than `since`.
 */
export function newSlotRan(lines: readonly LogLine[], since: number): boolean {
  const tickStarts = lines.filter((line) => line.what === 'start' && line.target === 'schedule:tick');
  const old = new Set(tickStarts.flatMap((line) => (line.at <= since && line.what === 'start' ? [line.n] : [])));
  return lines.some(
    (line) =>
      line.what === 'end' && line.result === 'ok' && line.n.startsWith('tick@') && line.at > since && !old.has(line.n),
  );
}

/**
 * Waits until live pods own every partition. Call it before stopping the pods. They can take over a killed pod's
 * partitions only after its leases expire. If they stopped earlier, nobody would release those partitions.
 */
export async function waitForPartitionOwners(world: World): Promise<void> {
  const partitions = world.connection.collection('job_partitions');
  const read = async (): Promise<PartitionOwner[]> => {
    const found = await partitions.find({}, { projection: { _id: 0, partition: 1, owner: 1 } }).toArray();
    return found as unknown as PartitionOwner[];
  };
  const pids = (): string[] => world.alive.map((pod) => pod.pid);
  const free = await findUnownedPartitions({ read, pids, forMs: SETTLE_MS });
  if (free.length > 0)
    world.addViolation(
      'owner',
      `no live pod owns these partitions ${SETTLE_MS} ms after the queue drained: ${JSON.stringify(free)}`,
    );
}

export interface PartitionOwner {
  partition: number;
  owner: string | null;
}

/** Waits until live pods own every partition. Returns the partitions that still have no live owner after `forMs`. */
export async function findUnownedPartitions(options: {
  read(): Promise<PartitionOwner[]>;
  pids(): string[];
  forMs: number;
}): Promise<PartitionOwner[]> {
  const deadline = monotonicMs() + options.forMs;
  for (;;) {
    const alive = new Set(options.pids());
    const free = (await options.read()).filter(({ owner }) => !alive.has(String(owner).split(':')[1] ?? ''));
    if (free.length === 0 || monotonicMs() >= deadline) return free;
    await sleep(100);
  }
}
