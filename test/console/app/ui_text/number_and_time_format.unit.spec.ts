import { describe, expect, it } from '@jest/globals';
import {
  countText,
  exactly,
  joinWithAnd,
  numberWord,
  plural,
  singularOrPlural,
} from '../../../../src/console/app/ui_text/numbers.js';
import {
  DAY,
  HOUR,
  MINUTE,
  offsetOf,
  SECOND,
  formatDuration,
  createTimeFormatter,
  zoneText,
} from '../../../../src/console/app/ui_text/dates_and_durations.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = createTimeFormatter(NOW, '+07:00');
const spaced = (text: string): string => text.replaceAll('\u00a0', ' ');

describe('number formatting', () => {
  it.each([
    [0, '0 jobs'],
    [1, '1 job'],
    [2, '2 jobs'],
    [12_345, '12,345 jobs'],
    [{ count: 10_000, at_least: true }, '10,000+ jobs'],
    [{ count: 1, at_least: true }, '1+ jobs'],
  ])('formats %j as %s', (amount, text) => expect(plural(amount, 'job')).toBe(text));

  it('uses the singular only for exactly one', () => {
    expect([0, 1, 2].map((count) => singularOrPlural(count, 'is', 'are'))).toEqual(['are', 'is', 'are']);
    expect(singularOrPlural({ count: 1, at_least: true }, 'is', 'are')).toBe('are');
  });

  it('spells out numbers up to ten', () => expect([0, 1, 10, 11].map(numberWord)).toEqual(['no', 'one', 'ten', '11']));

  it('shows an exact count without a plus sign', () => expect(countText(exactly(1_204))).toBe('1,204'));

  it('joins names with commas and "and"', () => {
    expect([[], ['a'], ['a', 'b'], ['a', 'b', 'c']].map(joinWithAnd)).toEqual(['', 'a', 'a and b', 'a, b and c']);
  });
});

describe('time formatting', () => {
  it.each([
    [0, '0 ms'],
    [87, '87 ms'],
    [3_112, '3 s'],
    [59_999, '59 s'],
    [MINUTE, '1 min'],
    [9 * HOUR + 10 * MINUTE, '9 h 10 min'],
    [2 * HOUR, '2 h'],
    [47 * HOUR, '47 h'],
    [49 * HOUR, '2 days'],
  ])('formats %i ms as %s', (ms, text) => expect(spaced(formatDuration(ms))).toBe(text));

  it('includes the day if it is not today', () => {
    const dates = [0, -DAY, DAY, -3 * DAY, -90 * DAY].map((distance) => at.date(NOW + distance));
    expect(dates).toEqual(['03:14', 'yesterday 03:14', 'tomorrow 03:14', '9 Mar, 03:14', '12 Dec 2025, 03:14']);
    const longDay = createTimeFormatter(Date.parse('2026-10-25T00:30:00+02:00'), 'Europe/Berlin');
    expect(longDay.date('2026-10-25T00:20:00+02:00')).toBe('00:20');
  });

  it('formats relative times', () => {
    const relative = [-4 * MINUTE, 40 * SECOND, 0].map((distance) => spaced(at.relative(NOW + distance)));
    expect(relative).toEqual(['4 min ago', 'in 40 s', 'now']);
  });

  it('applies the time zone, including daylight saving time', () => {
    expect(createTimeFormatter(NOW, 'UTC').clock(NOW, true)).toBe('20:14:20');
    expect(createTimeFormatter(NOW, 'Asia/Bangkok').date(NOW)).toBe('03:14');
    expect(offsetOf(Date.parse('2026-01-01'), 'Europe/Berlin')).toBe(HOUR);
    expect(offsetOf(Date.parse('2026-07-01'), 'Europe/Berlin')).toBe(2 * HOUR);
    expect(offsetOf(NOW + 0.5, 'Asia/Kolkata')).toBe(5.5 * HOUR);
  });

  it.each([
    ['+07:00', '+07:00'],
    ['-03:30', '-03:30'],
    ['Asia/Kolkata', '+05:30'],
    ['UTC', 'UTC'],
  ])('shows the zone %s as %s', (zone, text) => expect(zoneText(NOW, zone)).toBe(text));
});
