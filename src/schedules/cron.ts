/**
 * Computes the scheduled times (slots) of a cron expression. The result depends only on the expression, the time zone
 * and the given instant, so all pods agree.
 *
 * The croner library only finds the local (wall-clock) times. This file converts them to instants, because croner's
 * conversion has a bug: for `0 0,12 * * *`, it omits a run on a day when the clocks skip midnight.
 *
 * These rules apply when daylight saving time (DST) starts or ends:
 * - If the clocks skip an hour, all scheduled times in that hour become one run, right after the change.
 * - If the clocks repeat an hour, the schedule runs only during the first of the two hours.
 * - An expression that matches every hour is an exception. It runs during both hours, so that it has no one-hour gap.
 */
import { Cron, CronPattern } from 'croner';
import { InvalidInputError } from '../common/errors.js';
import { findOffsetChange, firstInstantOf, timeZone, type TimeZone } from './time_zone.js';

const MODE = '5-or-6-parts';
const MAX_CHARS = 200;
const DAY = 24 * 3_600_000;
/**
 * The fixed start year for validating an expression and measuring its interval. It is a leap year, so it contains 29
 * February.
 */
const YEAR = 2024;
const REFERENCE = Date.UTC(YEAR, 0, 1);
/** The calendar repeats after this many years: every date falls on the same weekday again. */
const CALENDAR_YEARS = 28;
const FIVE_YEARS = 5 * 366 * DAY;
/** `interval_ms` is the median of this many consecutive intervals between scheduled times. */
const SAMPLE_SIZE = 21;

export interface CronSlots {
  /** Returns the first scheduled time (slot) that is later than the given time. */
  next(after: Date): Date;
  /** Returns the last scheduled time in `(after, until]`. Uses binary search instead of visiting every one. */
  latest(after: Date, until: Date): Date | undefined;
  /** The median interval between scheduled times. */
  readonly interval_ms: number;
  /**
   * True if the expression sets both a day of the month and a weekday, and only one of the two has to match. For
   * example, `0 0 13 * 5` runs on every 13th and on every Friday.
   */
  readonly either_day: boolean;
}

/** The field names to use in error messages. */
export interface CronFields {
  cron: string;
  timezone: string;
}

/**
 * Throws `invalid_cron` unless the expression has 5 fields (or 6, with seconds first) and fires at least every five
 * years. Throws `invalid_timezone` for an unknown zone. Each error names its field.
 */
export function parseCron(
  expression: unknown,
  timezone: unknown,
  fields: CronFields = { cron: 'cron', timezone: 'timezone' },
): CronSlots {
  const zone = timeZone(timezone, fields.timezone);
  const wall = parseWallClock(expression, fields.cron);
  const next = (after: number): number => {
    const fastResult = wall.everyHour ? nextAtSameOffset(wall, zone, after) : undefined;
    if (fastResult !== undefined) return fastResult;
    const first = nextFirstOccurrence(wall, zone, after);
    return wall.everyHour ? Math.min(first, nextSecondOccurrence(wall, zone, after, first)) : first;
  };
  return {
    next: (after) => new Date(next(after.getTime())),
    latest: (after, until) => {
      const found = latest(next, after.getTime(), until.getTime());
      return found === undefined ? undefined : new Date(found);
    },
    get interval_ms() {
      return medianGap(wall);
    },
    either_day: wall.eitherDay,
  };
}

/** A parsed cron expression that works on local (wall-clock) times. It ignores time zones and daylight saving time. */
interface WallClock {
  readonly everyHour: boolean;
  readonly eitherDay: boolean;
  next(after: number): number;
}

function parseWallClock(expression: unknown, field: string): WallClock {
  const fail = (reason: string, cause?: unknown): InvalidInputError =>
    new InvalidInputError('invalid_cron', `${field}: ${reason}`, field, { cause });
  if (typeof expression !== 'string') throw fail('expected a cron expression');
  const text = expression.trim();
  // Checking the number of fields also rejects dates and aliases such as `@daily`, which croner would accept.
  if (text.length > MAX_CHARS || ![5, 6].includes(text.split(/\s+/).length))
    throw fail(`expected 5 fields, or 6 with seconds first, got ${JSON.stringify(text.slice(0, 80))}`);
  const [cron, pattern] = parseWithCroner(text, (error) =>
    fail(`${JSON.stringify(text)}: ${(error as Error).message}`, error),
  );
  const gapYear = findFiveYearGap(cron, pattern);
  if (gapYear !== undefined) throw fail(`${JSON.stringify(text)} does not fire within 5 years from ${gapYear}`);
  return {
    everyHour: pattern.hour.every(Boolean),
    eitherDay: !pattern.starDOM && !pattern.starDOW && !pattern.useAndLogic,
    next: (after) => {
      const found = cron.nextRun(new Date(after));
      if (!found) throw fail(`${JSON.stringify(text)} never fires again`);
      return found.getTime();
    },
  };
}

/**
 * Finds a period of five years in which the expression never fires, and returns the first year of that period. For
 * example, February has a fifth Thursday only every 28 years.
 *
 * Such an expression is rejected at startup. The search starts in a fixed year instead of today. Otherwise a schedule
 * could be accepted for years and then suddenly be rejected.
 */
function findFiveYearGap(cron: Cron, pattern: CronPattern): number | undefined {
  // If the expression matches every month, it fires every year, so checking one year is enough.
  const years = pattern.month.every(Boolean) ? 1 : CALENDAR_YEARS;
  for (let year = YEAR; year < YEAR + years; year++) {
    const from = Date.UTC(year, 0, 1);
    const slot = cron.nextRun(new Date(from));
    if (!slot || slot.getTime() > from + FIVE_YEARS) return year;
  }
  return undefined;
}

function parseWithCroner(text: string, fail: (error: unknown) => InvalidInputError): [Cron, CronPattern] {
  try {
    return [new Cron(text, { utcOffset: 0, mode: MODE, paused: true }), new CronPattern(text, 'UTC', { mode: MODE })];
  } catch (error) {
    throw fail(error);
  }
}

/**
 * Returns the first scheduled time that is later than the given instant. When the clocks go back, some local times
 * occur twice. This function uses only their first occurrence. Local times and instants then have the same order, so
 * the loop can stop at its first match.
 */
function nextFirstOccurrence(wall: WallClock, zone: TimeZone, after: number): number {
  let wallTime = after + zone.offsetAt(after);
  for (;;) {
    wallTime = wall.next(wallTime);
    const instant = firstInstantOf(zone, wallTime);
    if (instant > after) return instant;
  }
}

/**
 * A fast path for an expression that matches every hour. Returns the next scheduled time, or `undefined` if the UTC
 * offset changes before that time.
 *
 * `nextFirstOccurrence` is too slow during the repeated hour after the clocks go back. It would step through every
 * remaining scheduled time of that hour and block the event loop.
 */
function nextAtSameOffset(wall: WallClock, zone: TimeZone, after: number): number | undefined {
  const offset = zone.offsetAt(after);
  const instant = wall.next(after + offset) - offset;
  return zone.offsetAt(instant) === offset ? instant : undefined;
}

/**
 * When the clocks go back, one hour occurs twice. Returns the next scheduled time in the second occurrence of that
 * hour, or `fallback`, whichever is earlier.
 */
function nextSecondOccurrence(wall: WallClock, zone: TimeZone, after: number, fallback: number): number {
  const until = Math.min(fallback, after + DAY);
  const [offset, laterOffset] = [zone.offsetAt(after), zone.offsetAt(until)];
  if (laterOffset > offset) return fallback;
  // If the clocks go back before `until`, start the search at that moment, when the hour begins to repeat.
  const from = laterOffset < offset ? findOffsetChange(zone, after, until) - 1 : after;
  const instant = wall.next(from + laterOffset) - laterOffset;
  return instant <= until ? instant : fallback; // the offset may differ after `until`
}

function latest(next: (after: number) => number, after: number, until: number): number | undefined {
  let low = next(after);
  if (low > until) return undefined;
  let high = until;
  while (low < high) {
    // Invariant: `low` is a scheduled time, and there is no scheduled time in `(high, until]`.
    const middle = low + Math.floor((high - low) / 2);
    const slot = next(middle);
    if (slot <= until) low = slot;
    else high = middle;
  }
  return low;
}

/**
 * Returns the typical interval between scheduled times. Uses the median, so that "every five minutes during office
 * hours" counts as a five-minute interval.
 */
function medianGap(wall: WallClock): number {
  const gaps: number[] = [];
  let slot = wall.next(REFERENCE);
  for (let count = 0; count < SAMPLE_SIZE; count++) {
    const following = wall.next(slot);
    gaps.push(following - slot);
    slot = following;
  }
  return gaps.sort((a, b) => a - b)[Math.floor(gaps.length / 2)]!;
}
