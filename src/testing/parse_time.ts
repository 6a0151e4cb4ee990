/** Parses the times and durations that tests pass to `testJobs`. */
import { InvalidInputError } from '../common/errors.js';

const UNITS = { ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 24 * 3_600_000 } as const;

/** A number of milliseconds, or a string such as `'2 min'` or `'1.5 h'`. Units: `ms`, `s`, `min`, `h`, `d`. */
export type Duration = number | `${number} ${keyof typeof UNITS}`;

export function parseDuration(duration: Duration): number {
  const [, count, unit] = /^(\d+(?:\.\d+)?) (ms|s|min|h|d)$/.exec(String(duration)) ?? [];
  const ms = unit === undefined ? duration : Number(count) * UNITS[unit as keyof typeof UNITS];
  if (typeof ms === 'number' && ms >= 0 && Number.isFinite(ms)) return Math.round(ms);
  const given = JSON.stringify(duration);
  throw new InvalidInputError(
    'invalid_duration',
    `expected milliseconds or a string such as '2 min' (units: ms, s, min, h, d), got ${given}`,
  );
}

/**
 * Parses a point in time. A string must include a time zone, so that the test does not depend on the machine's zone.
 */
export function parseTime(time: Date | string, field: string): Date {
  const date = new Date(time);
  const hasZone = time instanceof Date || /(Z|[+-]\d{2}:?\d{2})$/i.test(time);
  if (hasZone && !Number.isNaN(date.getTime())) return date;
  const given = JSON.stringify(time);
  throw new InvalidInputError(
    'invalid_time',
    `${field}: expected a Date or a string with a time zone such as '2026-01-05T06:30+07:00', got ${given}`,
    field,
  );
}
