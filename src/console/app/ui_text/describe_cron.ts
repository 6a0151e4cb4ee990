/** Describes common cron expressions in English. Other expressions are returned unchanged. */
import { joinWithAnd } from './numbers.js';

const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
const NAMES = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];
const NUMBER = /^\d+$/;

/** Returns, for example, `every day at 02:00`, `every 5 minutes` or `Monday to Friday at 06:30`. */
export function cronText(cron: string): string {
  const fields = cron.trim().split(/\s+/);
  if (fields.length === 6) {
    const [seconds, ...rest] = fields;
    if (seconds === '0') return cronText(rest.join(' '));
    const each = /^\*\/(\d+)$/.exec(seconds!)?.[1];
    return rest.every((field) => field === '*') && (each || seconds === '*') && dividesEvenly(each, 60)
      ? every(Number(each ?? 1), 'second')
      : cron;
  }
  if (fields.length !== 5) return cron;
  const [minute, hour, date, month, day] = fields as [string, string, string, string, string];
  const on = dayText(date, month, day);
  if (on === undefined) return cron;
  const time = timeText(minute, hour);
  if (time === undefined) return cron;
  if (time.startsWith('at ')) return `${on} ${time}`;
  return on === 'every day' ? time : `${on}, ${time}`;
}

const every = (count: number, unit: string): string => (count === 1 ? `every ${unit}` : `every ${count} ${unit}s`);
// A cron step means "every N" only if it divides its range evenly. A step of 45 minutes runs at :00 and :45 of each
// hour, not every 45 minutes.
const dividesEvenly = (step: string | undefined, range: number): boolean =>
  step === undefined || range % Number(step) === 0;
const padTwo = (value: string): string => value.padStart(2, '0');

function timeText(minute: string, hour: string): string | undefined {
  const minutes = /^\*(?:\/(\d+))?$/.exec(minute);
  if (minutes && hour === '*' && dividesEvenly(minutes[1], 60)) return every(Number(minutes[1] ?? 1), 'minute');
  if (!NUMBER.test(minute)) return undefined;
  const hours = /^\*(?:\/(\d+))?$/.exec(hour);
  if (hours) {
    if (!dividesEvenly(hours[1], 24)) return undefined;
    const text = every(Number(hours[1] ?? 1), 'hour');
    return minute === '0' ? text : `${text} at minute ${minute}`;
  }
  const each = hour.split(',');
  return each.length <= 3 && each.every((item) => NUMBER.test(item))
    ? `at ${joinWithAnd(each.map((item) => `${padTwo(item)}:${padTwo(minute)}`))}`
    : undefined;
}

function dayText(date: string, month: string, day: string): string | undefined {
  if (month !== '*') return undefined;
  if (date !== '*') return day === '*' && NUMBER.test(date) ? `on day ${date} of the month` : undefined;
  if (day === '*' || day === '?') return 'every day';
  const [from, to, more] = day.split('-').map(dayName);
  if (more !== undefined) return undefined;
  if (day.includes('-')) return from && to ? `${from} to ${to}` : undefined;
  const days = day.split(',').map(dayName);
  return days.includes(undefined) ? undefined : `every ${joinWithAnd(days as string[])}`;
}

const dayName = (text: string): string | undefined =>
  DAYS[NUMBER.test(text) ? Number(text) % 7 : NAMES.indexOf(text.toUpperCase())];
