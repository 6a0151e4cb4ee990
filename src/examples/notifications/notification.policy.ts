/** Business rules for notifications: channels, statuses, transitions and send times. Does no I/O. */
import { createHash } from 'node:crypto';
import { InvalidInputError, type JobPriority, type WhyEnded } from '../../index.js';

export const CHANNELS = ['EMAIL', 'SMS', 'PUSH'] as const;
export type Channel = (typeof CHANNELS)[number];

export const JOB_PRIORITY_BY_NAME = { HIGH: 3, NORMAL: 2, LOW: 1 } as const satisfies Record<string, JobPriority>;
export type Priority = keyof typeof JOB_PRIORITY_BY_NAME;

/** `PROCESSING` is never stored. It is reported for a pending notification whose job is running. */
export const STATUSES = ['PENDING', 'PROCESSING', 'SENT', 'FAILED', 'DEAD_LETTERED', 'CANCELLED'] as const;
export type Status = (typeof STATUSES)[number];
export type StoredStatus = Exclude<Status, 'PROCESSING'>;

/** For each status, the statuses that may precede it. Only an operator moves a notification back to `PENDING`. */
export const REACHED_FROM: Readonly<Record<StoredStatus, readonly StoredStatus[]>> = {
  SENT: ['PENDING'],
  FAILED: ['PENDING'],
  DEAD_LETTERED: ['PENDING'],
  CANCELLED: ['PENDING'],
  PENDING: ['FAILED', 'DEAD_LETTERED'],
};

/**
 * Maps the reason that a job's `on_end` hook receives (`why`) to the notification's new status. A reason that is not
 * listed leaves the status unchanged.
 */
export const STATUS_AFTER: Readonly<Partial<Record<WhyEnded, StoredStatus>>> = {
  rejected: 'FAILED', // The provider rejected the message.
  too_late: 'FAILED', // The notification expired before it could be sent.
  attempts_used_up: 'DEAD_LETTERED',
  timed_out: 'DEAD_LETTERED',
  pod_died: 'DEAD_LETTERED',
  cancelled: 'CANCELLED',
  retried: 'PENDING',
};

const MAX_DELAY_MS = 365 * 86_400_000;

export interface SendTimes {
  sendAt?: string;
  delaySeconds?: number;
  expiresAt?: string;
}

/** Computes when a notification is due and when it expires. A `sendAt` in the past means now. */
export function resolveSendTimes(
  { sendAt, delaySeconds, expiresAt }: SendTimes,
  now: Date,
): { due: Date; expires?: Date } {
  if (sendAt !== undefined && delaySeconds !== undefined)
    throw invalidTime('delaySeconds', 'cannot be combined with sendAt');
  const requested =
    sendAt === undefined ? now.getTime() + (delaySeconds ?? 0) * 1_000 : parseTime('sendAt', sendAt).getTime();
  const due = new Date(Math.max(requested, now.getTime()));
  if (due.getTime() > now.getTime() + MAX_DELAY_MS) throw invalidTime('sendAt', 'expected a time within 365 days');
  if (expiresAt === undefined) return { due };
  const expires = parseTime('expiresAt', expiresAt);
  if (expires <= due) throw invalidTime('expiresAt', 'expected a time after the notification is due');
  return { due, expires };
}

/**
 * Parses an ISO 8601 time. Throws for the valid forms that JavaScript cannot parse: week dates, an hour without
 * minutes, a decimal comma.
 */
function parseTime(field: string, text: string): Date {
  const time = new Date(text);
  if (Number.isNaN(time.getTime())) throw invalidTime(field, 'expected a time such as 2026-02-01T09:30:00Z');
  return time;
}

const invalidTime = (field: string, reason: string): InvalidInputError =>
  new InvalidInputError('invalid_time', `${field}: ${reason}`, field);

/** Hashes a request. Field order and the time zones of its timestamps do not affect the hash. */
export function fingerprintOf({ sendAt, expiresAt, ...request }: SendTimes & object): string {
  const times = Object.entries({ sendAt, expiresAt }).map(([name, time]) => [name, time && parseTime(name, time)]);
  const text = JSON.stringify({ ...request, ...Object.fromEntries(times) }, sortKeys);
  return createHash('sha256').update(text).digest('hex');
}

function sortKeys(_name: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
