/**
 * Converts between instants and wall-clock times, using the time zone data of the runtime.
 *
 * A `wall` value is a local date and time, encoded as the epoch milliseconds of the same date and time in UTC.
 */
import { InvalidInputError } from '../common/errors.js';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
/** The largest UTC offset in use is +14:00. */
const MAX_OFFSET = 14 * HOUR;

export interface TimeZone {
  readonly name: string;
  /** The UTC offset in ms: local time minus UTC. */
  offsetAt(instant: number): number;
}

/**
 * Parses an IANA time zone name (`Asia/Bangkok`) or a fixed offset (`+07:00`). Throws `invalid_timezone` for any other
 * value. `field` is the option name to show in that error.
 */
export function timeZone(name: unknown, field = 'timezone'): TimeZone {
  if (typeof name !== 'string' || name === '') throw invalid(field, name);
  const [, sign, hours, minutes] = /^([+-])(\d\d):([0-5]\d)$/.exec(name) ?? [];
  if (sign) {
    const offset = (sign === '-' ? -1 : 1) * (Number(hours) * HOUR + Number(minutes) * 60_000);
    if (Math.abs(offset) > MAX_OFFSET) throw invalid(field, name);
    return { name, offsetAt: () => offset };
  }
  const format = createFormat(name, field);
  return { name, offsetAt: (instant) => toWallTime(format, instant) - instant };
}

/**
 * Converts a local time (`wall`) to an instant. If that local time occurs twice, returns the first instant. If the
 * clocks skip that local time, returns the instant of the clock change.
 */
export function firstInstantOf(zone: TimeZone, wall: number): number {
  // Try the UTC offsets of one day earlier and one day later. That covers any clock change near this local time.
  const before = zone.offsetAt(wall - DAY);
  const after = zone.offsetAt(wall + DAY);
  const matches = [wall - before, wall - after].filter((instant) => instant + zone.offsetAt(instant) === wall);
  if (matches.length > 0) return Math.min(...matches);
  return findOffsetChange(zone, wall - after, wall - before);
}

/** Finds the instant in `(from, to]` at which the offset changes. The range must contain exactly one change. */
export function findOffsetChange(zone: TimeZone, from: number, to: number): number {
  const offset = zone.offsetAt(from);
  let [low, high] = [from, to];
  while (high - low > 1) {
    const middle = low + Math.floor((high - low) / 2);
    if (zone.offsetAt(middle) === offset) low = middle;
    else high = middle;
  }
  return high;
}

function createFormat(name: string, field: string): Intl.DateTimeFormat {
  try {
    return new Intl.DateTimeFormat('en-US', {
      timeZone: name,
      calendar: 'gregory',
      numberingSystem: 'latn',
      hourCycle: 'h23',
      year: 'numeric',
      month: 'numeric',
      day: 'numeric',
      hour: 'numeric',
      minute: 'numeric',
      second: 'numeric',
    });
  } catch {
    throw invalid(field, name);
  }
}

function toWallTime(format: Intl.DateTimeFormat, instant: number): number {
  const parts: Partial<Record<Intl.DateTimeFormatPartTypes, number>> = {};
  for (const { type, value } of format.formatToParts(instant)) parts[type] = Number(value);
  const { year = 0, month = 1, day = 1, hour = 0, minute = 0, second = 0 } = parts;
  const milliseconds = ((instant % 1000) + 1000) % 1000; // `Intl.DateTimeFormat` drops the milliseconds
  return Date.UTC(year, month - 1, day, hour, minute, second) + milliseconds;
}

function invalid(field: string, value: unknown): InvalidInputError {
  return new InvalidInputError(
    'invalid_timezone',
    `${field}: expected an IANA time zone such as Asia/Bangkok or an offset such as +07:00, got ${describeValue(value)}`,
    field,
  );
}

function describeValue(value: unknown): string {
  return typeof value === 'string' ? JSON.stringify(value.slice(0, 80)) : typeof value;
}
