/** The texts that the target list and the target detail page show. */
import type { BlockedKey, Target, TargetDetail } from '../../../admin/contract/index.js';
import { capitalize, countText, joinWithAnd, numberWord, plural, singularOrPlural } from './numbers.js';
import type { RunbookTopic } from './runbook_urls.js';
import { HOUR, MINUTE, SECOND, formatDuration, type TimeFormatter } from './dates_and_durations.js';

/** Returns the state to display. It is `unknown` if the target is not paused and no live pod has registered it. */
export const stateOf = ({ state, known }: Pick<Target, 'state' | 'known'>): 'open' | 'paused' | 'unknown' =>
  state === 'open' && !known ? 'unknown' : state;

export function targetsTitle(targets: readonly Target[]): string {
  const all = targets.length;
  if (all === 0) return 'There are no targets yet.';
  const countOf = (wanted: string): number => targets.filter((target) => stateOf(target) === wanted).length;
  const problems = [
    { count: countOf('paused'), label: 'paused' },
    { count: countOf('unknown'), label: 'not registered' },
  ].filter(({ count }) => count > 0);
  if (problems.length === 0) return all === 1 ? 'The target is active.' : `All ${all} targets are active.`;
  const phrases = problems.map(({ count, label }, i) => {
    const subject = all === 1 ? 'The target' : i === 0 ? `${count} of ${all} targets` : count;
    return `${subject} ${singularOrPlural(count, 'is', 'are')} ${label}`;
  });
  return `${phrases.join(', ')}.`;
}

export function targetsLead(targets: readonly Target[]): string {
  const paused = targets.filter(({ state }) => state === 'paused');
  const adminPaused = paused.filter(({ paused_by }) => paused_by === 'admin').length;
  const unreachable = paused.length - adminPaused;
  const parts = [
    adminPaused > 0 && `${numberWord(adminPaused)} paused by an admin`,
    unreachable > 0 && `${numberWord(unreachable)} paused automatically (unreachable)`,
  ].filter((part) => part !== false);
  const phrases = [
    parts.length > 0 && `${capitalize(joinWithAnd(parts))}. Waiting jobs use no attempts.`,
    targets.some((target) => stateOf(target) === 'unknown') &&
      'Jobs for an unregistered target wait until a pod registers it.',
  ].filter((part) => part !== false);
  return phrases.join(' ') || 'Jobs run as soon as they are due.';
}

export interface TargetState {
  paused: boolean;
  text: string;
  note?: string;
}

export function targetState(target: Target, times: TimeFormatter): TargetState {
  const { paused_by, actor, reason, since, next_probe_at } = target;
  const state = stateOf(target);
  if (state === 'open') return { paused: false, text: 'Active' };
  if (state === 'unknown') {
    const note = 'deploy the code that registers it, or cancel its jobs';
    return { paused: false, text: 'Not registered on any live pod', note };
  }
  const from = since ? `since ${times.date(since)}` : 'paused';
  if (paused_by === 'admin') {
    const text = `Paused${actor ? ` by ${actor}` : ' by an admin'}${reason ? `: “${reason}”` : ''}`;
    return { paused: true, text, note: `${from}; must be resumed manually` };
  }
  const next = next_probe_at ? `; next probe ${times.relative(next_probe_at)}` : '';
  return { paused: true, text: `Unreachable${reason ? `: ${reason}` : ''}`, note: `${from}${next}` };
}

/** Returns the runbook topic for a target that is paused or not registered. */
export const targetRunbookTopic = ({ state, paused_by }: Pick<Target, 'state' | 'paused_by'>): RunbookTopic =>
  state === 'open' ? 'unknown_target' : paused_by === 'admin' ? 'target_paused' : 'target_down';

/** Formats the lane and delivery mode, for example `fast, at most once`. */
export const targetKind = ({ lane, delivery_mode }: Pick<Target, 'lane' | 'delivery_mode'>): string =>
  [lane, delivery_mode?.replaceAll('_', ' ')].filter(Boolean).join(', ');

export function explainBlockedKey({ reason, head, last_error }: BlockedKey): {
  icon: 'retry' | 'late' | 'paused' | 'slot' | 'dead' | 'limit';
  text: string;
  error?: string;
} {
  if (reason === 'retry')
    return { icon: 'retry', text: `attempt ${head.attempts} failed`, ...(last_error && { error: last_error }) };
  if (reason === 'scheduled') return { icon: 'late', text: 'scheduled for later' };
  if (reason === 'behind_dead') return { icon: 'dead', text: 'dead', ...(last_error && { error: last_error }) };
  if (reason === 'rate_limited') return { icon: 'limit', text: 'rate limited' };
  if (reason === 'target_paused') return { icon: 'paused', text: 'target paused' };
  return { icon: 'slot', text: reason.replaceAll('_', ' ') };
}

type Settings = NonNullable<TargetDetail['settings']>;

/** Formats a target's settings as label and value pairs. */
export function describeSettings(settings: Settings): [name: string, value: string][] {
  const {
    max_attempts,
    retry_delays_ms,
    timeout_ms,
    rate_limit,
    max_running,
    max_in_flight,
    keep_done_ms,
    keep_dead_ms,
  } = settings;
  const entries: [string, string | undefined | false][] = [
    ['Attempts', max_attempts === 1 ? '1' : `${countText(max_attempts)}${delaysText(retry_delays_ms)}`],
    ['Timeout', formatDuration(timeout_ms)],
    ['Rate limit', rate_limit && rateText(rate_limit)],
    ['Max running', max_running !== undefined && plural(max_running, 'job')],
    ['Max in flight', max_in_flight !== undefined && plural(max_in_flight, 'job')],
    ['Keep done jobs', keep_done_ms ? formatDuration(keep_done_ms) : 'no'],
    ['Keep dead jobs', keep_dead_ms ? formatDuration(keep_dead_ms) : 'until retried or skipped'],
  ];
  return entries.filter((entry): entry is [string, string] => typeof entry[1] === 'string');
}

/** Describes the retry backoff. The last delay applies to all further attempts. */
function delaysText(delays: readonly number[]): string {
  const last = delays.at(-1);
  if (last === undefined) return '';
  const first = delays.slice(0, delays.findLastIndex((delay) => delay !== last) + 1);
  const then = `every ${formatDuration(last)}`;
  return first.length === 0
    ? `, retry ${then}`
    : `, retry after ${joinWithAnd(first.map(formatDuration))}, then ${then}`;
}

const UNITS: readonly (readonly [number, string])[] = [
  [SECOND, 'second'],
  [MINUTE, 'minute'],
  [HOUR, 'hour'],
];

/** Formats a rate limit: `50 per minute per key` or `5 per 10 s per key`. */
export function rateText({ limit, window_ms }: { limit: number; window_ms: number }): string {
  const unit = UNITS.find(([ms]) => ms === window_ms)?.[1];
  return unit
    ? `${countText(limit)} per ${unit} per key`
    : `${countText(limit)} per ${formatDuration(window_ms)} per key`;
}

/** Says who paused the target and why. The Resume dialog shows this text. */
export function pauseReasonText(target: Target, times: TimeFormatter): string {
  const { paused, text, note } = targetState(target, times);
  return paused ? `${text}, ${note}.` : 'The target is no longer paused.';
}

export function resumeText({ counts, oldest_due_at, paused_by }: Target, times: TimeFormatter): string {
  const { PENDING: waiting } = counts;
  const from = oldest_due_at
    ? `, ${singularOrPlural(waiting, '', 'the oldest ')}since ${times.date(oldest_due_at)}`
    : '';
  const then = singularOrPlural(
    waiting,
    'If it is due, it starts immediately.',
    'Due jobs start immediately, in order within each key.',
  );
  const waitingText =
    waiting.count === 0
      ? 'No jobs are waiting. New jobs start immediately.'
      : `${plural(waiting, 'job')} ${singularOrPlural(waiting, 'is', 'are')} waiting${from}. ${then}`;
  const engine =
    paused_by === 'engine'
      ? ' If the target is still unreachable, the engine pauses it again without using any attempts.'
      : '';
  return `${waitingText}${engine}`;
}

/** Headline of the target detail page. */
export function targetTitle({ name, state, paused_by, counts, known }: Target): string {
  if (state === 'paused') return paused_by === 'admin' ? `${name} is paused.` : `${name} is unreachable.`;
  if (!known) return `${name} is not registered on any live pod.`;
  if (counts.DEAD.count > 0) return `${name} has ${plural(counts.DEAD, 'dead job')}.`;
  return `${name} is active.`;
}

export function targetLead(target: Target, times: TimeFormatter): string {
  const { text, note } = targetState(target, times);
  const state = target.state === 'open' && target.known ? '' : `${text}${note ? `, ${note}` : ''}. `;
  const { succeeded, failed } = target.last_hour;
  const failures = failed > 0 ? `, and ${plural(failed, 'run')} failed` : '';
  const throughput = `${succeeded === 0 ? 'No jobs' : plural(succeeded, 'job')} succeeded in the last hour${failures}.`;
  return `${state}${throughput}`;
}
