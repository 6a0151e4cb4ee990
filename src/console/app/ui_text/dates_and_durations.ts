/** Formats absolute times, relative times and durations in a given time zone. */
import { plural } from './numbers.js';

export const SECOND = 1_000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export type Instant = string | number;

export interface TimeFormatter {
  readonly now: number;
  readonly zone: string;
  /** Time of day: `03:14`, or `03:14:20` with `seconds`. */
  clock(at: Instant, seconds?: boolean): string;
  /** Day and month: `12 Mar`. Includes the year if it is not the current year. */
  day(at: Instant): string;
  /** Time, with the day if it is not today: `03:14`, `yesterday 18:04`, `10 Mar, 22:15`. */
  date(at: Instant, seconds?: boolean): string;
  /** Relative time: `4 min ago`, `in 2 h`. */
  relative(at: Instant): string;
  /** Hour of the day, 0 to 23. */
  hour(at: Instant): number;
}

export const msOf = (at: Instant): number => (typeof at === 'number' ? at : Date.parse(at));

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

/** Creates a formatter. `zone` is an offset such as `+07:00`, an IANA name, or `UTC`. */
export function createTimeFormatter(now: number, zone: string): TimeFormatter {
  /** Shifts a time so that its UTC fields hold the local time in `zone`. */
  const wall = (at: Instant): Date => new Date(msOf(at) + offsetOf(msOf(at), zone));
  const clock = (at: Instant, seconds = false): string =>
    wall(at)
      .toISOString()
      .slice(11, seconds ? 19 : 16);
  const dayOf = (date: Date): string => {
    const year = date.getUTCFullYear() === wall(now).getUTCFullYear() ? '' : ` ${date.getUTCFullYear()}`;
    return `${date.getUTCDate()} ${MONTHS[date.getUTCMonth()]}${year}`;
  };
  const day = (at: Instant): string => dayOf(wall(at));
  /**
   * Formats the date that is `days` days from today. It adds the days to the local time, so that a daylight saving
   * change does not affect the result.
   */
  const dayFromNow = (days: number): string => dayOf(new Date(wall(now).getTime() + days * DAY));
  const date = (at: Instant, seconds = false): string => {
    const near = { [day(now)]: '', [dayFromNow(-1)]: 'yesterday ', [dayFromNow(1)]: 'tomorrow ' }[day(at)];
    return near === undefined ? `${day(at)}, ${clock(at, seconds)}` : `${near}${clock(at, seconds)}`;
  };
  const relative = (at: Instant): string => {
    const distance = msOf(at) - now;
    if (Math.abs(distance) < SECOND) return 'now';
    return distance > 0 ? `in ${formatDuration(distance)}` : `${formatDuration(-distance)} ago`;
  };
  return { now, zone, clock, day, date, relative, hour: (at) => wall(at).getUTCHours() };
}

/** Joins a number and its unit with a non-breaking space. */
const withUnit = (amount: number, unit: string): string => `${amount}\u00a0${unit}`;

/** Formats a duration: `87 ms`, `4 min`, `9 h 10 min`, `3 days`. */
export function formatDuration(ms: number): string {
  if (ms < SECOND) return withUnit(Math.round(ms), 'ms');
  if (ms < MINUTE) return withUnit(Math.floor(ms / SECOND), 's');
  if (ms < HOUR) return withUnit(Math.floor(ms / MINUTE), 'min');
  if (ms >= 2 * DAY) return plural(Math.floor(ms / DAY), 'day').replace(' ', '\u00a0');
  const minutes = Math.floor((ms % HOUR) / MINUTE);
  return `${withUnit(Math.floor(ms / HOUR), 'h')}${minutes > 0 ? `\u00a0${withUnit(minutes, 'min')}` : ''}`;
}

const OFFSET = /^([+-])(\d\d):(\d\d)$/;
const formats = new Map<string, Intl.DateTimeFormat>();

/** Returns the zone's UTC offset in milliseconds at the given time. */
export function offsetOf(at: number, zone: string): number {
  const [, sign, hours, minutes] = OFFSET.exec(zone) ?? [];
  if (sign) return (sign === '-' ? -1 : 1) * (Number(hours) * HOUR + Number(minutes) * MINUTE);
  if (zone === 'UTC') return 0;
  let format = formats.get(zone);
  if (!format) {
    const numeric = { year: 'numeric', month: 'numeric', day: 'numeric', hour: 'numeric', minute: 'numeric' } as const;
    format = new Intl.DateTimeFormat('en-US', { timeZone: zone, hourCycle: 'h23', second: 'numeric', ...numeric });
    formats.set(zone, format);
  }
  const part = Object.fromEntries(format.formatToParts(at).map(({ type, value }) => [type, Number(value)]));
  const wall = Date.UTC(part['year']!, part['month']! - 1, part['day'], part['hour'], part['minute'], part['second']);
  return wall - Math.floor(at / SECOND) * SECOND;
}

/** Formats the zone's offset as `+07:00`, or as `UTC` if it is zero. */
export function zoneText(at: number, zone: string): string {
  const minutes = offsetOf(at, zone) / MINUTE;
  if (minutes === 0) return 'UTC';
  const padTwo = (value: number): string => String(Math.floor(value)).padStart(2, '0');
  return `${minutes < 0 ? '-' : '+'}${padTwo(Math.abs(minutes) / 60)}:${padTwo(Math.abs(minutes) % 60)}`;
}
