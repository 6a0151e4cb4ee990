import { expect, it } from '@jest/globals';
import { parseDuration, parseTime, type Duration } from '../../src/testing/parse_time.js';

it.each<[Duration, number]>([
  [1_500, 1_500],
  ['0 ms', 0],
  ['30 s', 30_000],
  ['2 min', 120_000],
  ['1.5 h', 5_400_000],
  ['7 d', 604_800_000],
])('parses the duration %s as %s ms', (duration, ms) => expect(parseDuration(duration)).toBe(ms));

it.each(['2min', '2 minutes', '', -1, NaN, Infinity, undefined])('rejects the duration %s', (duration) =>
  expect(() => parseDuration(duration as Duration)).toThrow(expect.objectContaining({ code: 'invalid_duration' })),
);

it.each(['2026-01-05T06:30+07:00', '2026-01-04T23:30Z', new Date('2026-01-04T23:30Z')])('parses the time %s', (time) =>
  expect(parseTime(time, 'slot')).toEqual(new Date(Date.UTC(2026, 0, 4, 23, 30))),
);

it.each(['2026-01-05T06:30', '2026-01-05', 'soon+07:00', new Date(NaN)])(
  'rejects the time %s, which is invalid or has no time zone',
  (time) =>
    expect(() => parseTime(time, 'slot')).toThrow(expect.objectContaining({ code: 'invalid_time', field: 'slot' })),
);
