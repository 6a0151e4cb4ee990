/**
 * Computes the slots (scheduled times) of a cron expression. The result depends only on the expression, the time zone
 * and the given instant, so all pods agree.
 *
 * croner only finds wall-clock times. This file converts them to instants, because croner's own conversion loses a slot
 * of `0 0,12 * * *` on a day that has no midnight. At daylight saving time (DST) changes:
 * - All slots in a skipped hour result in one run, right after the change.
 * - A slot in a repeated hour runs only the first time.
 * - An expression that matches every hour runs in both passes of a repeated hour, so that it does not pause.
 */
import { Cron, CronPattern } from 'croner';
import { InvalidInputError } from '../common/errors.js';
import { findOffsetChange, firstInstantOf, timeZone, type TimeZone } from './time_zone.js';

const MODE = '5-or-6-parts';
const MAX_CHARS = 200;
const DAY = 24 * 3_600_000;
/** A leap year, so that a schedule for 29 February has a slot close by. */
const YEAR = 2024;
const REFERENCE = Date.UTC(YEAR, 0, 1);
/** The calendar repeats after this many years: every date falls on the same weekday again. */
const CALENDAR_YEARS = 28;
const FIVE_YEARS = 5 * 366 * DAY;
/** The number of gaps between slots that are sampled to compute `interval_ms`. */
const SAMPLE_SIZE = 21;

export interface CronSlots {
  /** The first slot after an instant. */
  next(after: Date): Date;
  /** The last slot in `(after, until]`. Uses binary search, so it does not visit every slot in the range. */
  latest(after: Date, until: Date): Date | undefined;
  /** The median time between slots. */
  readonly interval_ms: number;
  /**
   * True if the expression restricts both the day of the month and the weekday, and matches either. `0 0 13 * 5` runs
   * on every 13th and on every Friday.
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

/** The expression evaluated in wall-clock time, ignoring time zones and DST. */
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
  // The field count also rejects dates and aliases such as `@daily`, which croner would accept.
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
 * Returns the first year that starts five years without a slot, if any. For example, a fifth Thursday in February
 * occurs only every 28 years. The result must not depend on today's date, or a schedule that has worked for years could
 * suddenly fail the boot.
 */
function findFiveYearGap(cron: Cron, pattern: CronPattern): number | undefined {
  const years = pattern.month.every(Boolean) ? 1 : CALENDAR_YEARS; // If every month matches, every year has a slot.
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
 * The first slot after `after`, counting only the first occurrence of a repeated wall-clock time. First occurrences are
 * in the same order as their wall-clock times, so the first match is the earliest.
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
 * Fast path for an expression that matches every hour. Returns `undefined` if the UTC offset changes before the next
 * slot. Without it, `nextFirstOccurrence` would step through all slots of a repeated hour and block the event loop.
 */
function nextAtSameOffset(wall: WallClock, zone: TimeZone, after: number): number | undefined {
  const offset = zone.offsetAt(after);
  const instant = wall.next(after + offset) - offset;
  return zone.offsetAt(instant) === offset ? instant : undefined;
}

/** The first slot after `after` in the second pass of a repeated hour, or `fallback` if that is earlier. */
function nextSecondOccurrence(wall: WallClock, zone: TimeZone, after: number, fallback: number): number {
  const until = Math.min(fallback, after + DAY);
  const [offset, laterOffset] = [zone.offsetAt(after), zone.offsetAt(until)];
  if (laterOffset > offset) return fallback;
  // If the clocks go back before `until`, the second pass starts at that change.
  const from = laterOffset < offset ? findOffsetChange(zone, after, until) - 1 : after;
  const instant = wall.next(from + laterOffset) - laterOffset;
  return instant <= until ? instant : fallback; // the offset may differ after `until`
}

function latest(next: (after: number) => number, after: number, until: number): number | undefined {
  let low = next(after);
  if (low > until) return undefined;
  let high = until;
  while (low < high) {
    // Invariant: `low` is a slot, and there is no slot in `(high, until]`.
    const middle = low + Math.floor((high - low) / 2);
    const slot = next(middle);
    if (slot <= until) low = slot;
    else high = middle;
  }
  return low;
}

/** Uses the median, so that "every five minutes during office hours" counts as a five-minute interval. */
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
