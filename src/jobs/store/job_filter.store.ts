/** Builds MongoDB filters on `jobs` from admin input. Values are compared literally and never treated as operators. */
import type { mongo } from 'mongoose';
import type { JobDoc } from './jobs.schema.js';

export interface JobConditions {
  readonly status?: string | undefined;
  readonly target?: string | undefined;
  readonly code?: string | undefined;
  readonly key?: string | undefined;
  readonly lane?: string | undefined;
  /** Matches dead jobs whose last failure has one of these classes. */
  readonly classes?: readonly string[] | undefined;
  /** Matches dead jobs by their error message, with numbers and ids masked. */
  readonly error?: string | undefined;
  /**
   * Filters by start deadline:
   * - `{ in_time: t }` matches jobs that have no deadline, or a deadline after t.
   * - `{ too_late: t }` matches jobs with a deadline at or before t.
   * - `{ too_late: t, since: s }` also requires the deadline to be after s.
   */
  readonly start_before?: { readonly in_time: Date } | { readonly too_late: Date; readonly since?: Date } | undefined;
}

/** Matches jobs whose start deadline has not passed, including jobs without a deadline. */
export const beforeStartDeadline = (now: Date) => ({ start_before: { $not: { $lte: now } } }) as const;

export function conditionsOf({ classes, error, start_before, ...equal }: JobConditions): mongo.Filter<JobDoc> {
  const given = Object.entries(equal).filter(([, value]) => value !== undefined);
  return {
    ...Object.fromEntries(given.map(([name, value]) => [name, { $eq: value }])),
    ...(classes !== undefined && { 'death.class': { $in: [...classes] } }),
    ...(error !== undefined && { 'death.error': { $eq: error } }),
    ...(start_before &&
      ('in_time' in start_before ? beforeStartDeadline(start_before.in_time) : tooLate(start_before))),
  } as mongo.Filter<JobDoc>;
}

const tooLate = ({ too_late, since }: { too_late: Date; since?: Date }) =>
  ({ start_before: { $lte: too_late, ...(since && { $gt: since }) } }) as const;

/** Builds a time range that includes `from` and excludes `to`. */
export function timeRangeFilter(from: Date | undefined, to: Date | undefined): { $gte?: Date; $lt?: Date } | undefined {
  return from || to ? { ...(from && { $gte: from }), ...(to && { $lt: to }) } : undefined;
}
