/**
 * Targets for tests of race conditions between processes. A handler records its start time as its first step and its
 * end time as its last step. So if two recorded runs overlap, the handlers really ran concurrently. To run application
 * code in several processes at once, a test enqueues `Command` jobs.
 */
import type { Connection, mongo } from 'mongoose';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { SideEffectService } from '../../src/jobs/enqueue/enqueue.service.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { JobRejected } from '../../src/jobs/targets/target_errors.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import type { SchedulesService } from '../../src/schedules/schedules.service.js';

/** One target per lane, without hooks or limits. */
export const PLAIN = ['race:fast', 'race:long'] as const;
/** One target per lane, with an `on_end` hook that records the jobs that ended without success. */
export const WITH_ON_END = ['race:on_end_fast', 'race:on_end_long'] as const;
export const TENANT = 'race:tenant';
export const TENANT_MAX_RUNNING = 2;
/** One target per lane. The two share one rate limit. */
export const LIMITED = ['race:limited_fast', 'race:limited_long'] as const;
export const RATE_LIMIT = { limit: 10, window_ms: 8_000 } as const;
export const INDEX = 'race:index';
export const SLOT = 'race:slot';
export const COMMAND = 'race:command';

const DAY_MS = 24 * 3_600_000;

/** Payload of all targets except `COMMAND`. */
export interface RacePayload {
  n?: number;
  hold_ms?: number;
  refuse?: true;
}

/**
 * An action for a pod to run as application code:
 * - `index`: updates a customer, and enqueues a debounced job to reindex that customer.
 * - `later`: enqueues the same reindex job with a delay of one day, and does not update the customer.
 * - `set`, `remove`: sets or removes a dynamic schedule.
 */
export type Command =
  { index: string } | { later: string } | { set: string; cron: string; n: number } | { remove: string };

export interface Run {
  pod: number;
  target: string;
  dedupe_key: string;
  key?: string;
  payload: RacePayload;
  headers: Record<string, string>;
  /** Start time by the engine's clock, which each process synchronizes separately. */
  began: Date;
  /** Start time by the system clock, which all processes share. Use it to order runs and to detect overlaps. */
  from: Date;
  to?: Date;
}

export interface Ledger {
  readonly runs: mongo.Collection<Run>;
  readonly ends: mongo.Collection<{ dedupe_key: string; why: string }>;
  readonly customers: mongo.Collection<{ _id: string; changes: number }>;
}

export const ledgerOf = (connection: Connection): Ledger => ({
  runs: connection.collection<Run>('race_runs'),
  ends: connection.collection('race_ends'),
  customers: connection.collection('race_customers'),
});

export interface RacingPod {
  readonly connection: Connection;
  readonly now: () => Date;
  readonly jobs: SideEffectService;
  readonly schedules: SchedulesService;
}

/** Returns the target definitions. A process that only enqueues jobs can omit the `pod` argument. */
export function racingTargets(pod?: RacingPod): JobTargetOptions[] {
  const handler = (job: Job): Promise<void> => runAndRecord(pod!, job);
  const on_end: JobTargetOptions['on_end'] = async ({ dedupe_key }, { why }, { session }) =>
    void (await ledgerOf(pod!.connection).ends.insertOne({ dedupe_key, why }, { session }));
  const rate_limit = { key: () => 'account', scope: 'provider', ...RATE_LIMIT };
  return [
    { name: PLAIN[0], lane: 'fast', handler },
    { name: PLAIN[1], lane: 'long', delivery_mode: 'at_most_once', handler },
    { name: WITH_ON_END[0], lane: 'fast', handler, on_end },
    { name: WITH_ON_END[1], lane: 'long', handler, on_end },
    { name: TENANT, lane: 'long', max_running: TENANT_MAX_RUNNING, running_per: 'key', handler },
    { name: LIMITED[0], lane: 'fast', rate_limit, handler },
    { name: LIMITED[1], lane: 'long', rate_limit, handler },
    { name: INDEX, lane: 'long', exclusive: true, running_per: 'key', handler },
    { name: SLOT, lane: 'long', handler },
    { name: COMMAND, lane: 'long', handler: ({ payload }) => runCommand(pod!, payload as unknown as Command) },
  ];
}

async function runAndRecord({ connection, now }: RacingPod, job: Job): Promise<void> {
  const [began, from] = [now(), new Date()];
  const { target, dedupe_key, key, headers } = job;
  const payload = job.payload as RacePayload;
  const { runs } = ledgerOf(connection);
  const entry = {
    pod: process.pid,
    target,
    dedupe_key,
    ...(key !== undefined && { key }),
    payload,
    headers,
    began,
    from,
  };
  const { insertedId: _id } = await runs.insertOne(entry);
  if (payload.hold_ms) await new Promise((resolve) => setTimeout(resolve, payload.hold_ms));
  const to = new Date();
  await runs.updateOne({ _id }, { $set: { to } });
  if (payload.refuse) throw new JobRejected('rejected on purpose');
}

async function runCommand({ connection, jobs, schedules }: RacingPod, command: Command): Promise<void> {
  if ('remove' in command) return void (await schedules.remove({ target: SLOT, name: command.remove }));
  if ('set' in command) {
    const { set: name, cron, n } = command;
    return void (await schedules.set({ target: SLOT, name, cron, timezone: 'UTC', payload: { n } }));
  }
  if ('later' in command) {
    const dedupe = { key: command.later, while: 'waiting' } as const;
    return void (await jobs.enqueue(INDEX, {}, { dedupe, delay_ms: DAY_MS }));
  }
  const key = command.index;
  await inTransaction(connection, async ({ session }) => {
    const { customers } = ledgerOf(connection);
    const change = { $inc: { changes: 1 } };
    const customer = await customers.findOneAndUpdate({ _id: key }, change, { session, returnDocument: 'after' });
    const payload: RacePayload = { n: customer!.changes, hold_ms: 20 };
    await jobs.enqueue(INDEX, payload, { key, dedupe: { key, while: 'waiting' } });
  });
}
