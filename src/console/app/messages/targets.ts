/** Targets, in words. */
import type { BlockedKey, Target, TargetDetail } from '../../../admin/contract/index.js';
import { capital, countText, listed, numberWord, plural, verb } from './numbers.js';
import type { Trouble } from './runbook.js';
import { HOUR, MINUTE, SECOND, span, type Times } from './times.js';

/** What no live pod knows is not open, whatever the switch says. */
export const stateOf = ({ state, known }: Pick<Target, 'state' | 'known'>): 'open' | 'paused' | 'unknown' =>
  state === 'open' && !known ? 'unknown' : state;

export function targetsTitle(targets: readonly Target[]): string {
  const all = targets.length;
  if (all === 0) return 'There are no targets yet.';
  const countOf = (wanted: string): number => targets.filter((target) => stateOf(target) === wanted).length;
  const troubles = [
    { count: countOf('paused'), how: 'paused' },
    { count: countOf('unknown'), how: 'known to no live pod' },
  ].filter(({ count }) => count > 0);
  if (troubles.length === 0) return all === 1 ? 'The target is open.' : `All ${all} targets are open.`;
  const said = troubles.map(({ count, how }, i) => {
    const who = all === 1 ? 'The target' : i === 0 ? `${count} of ${all} targets` : count;
    return `${who} ${verb(count, 'is', 'are')} ${how}`;
  });
  return `${said.join(', ')}.`;
}

export function targetsLead(targets: readonly Target[]): string {
  const paused = targets.filter(({ state }) => state === 'paused');
  const byHand = paused.filter(({ paused_by }) => paused_by === 'admin').length;
  const away = paused.length - byHand;
  const parts = [
    byHand > 0 && `${numberWord(byHand)} by hand`,
    away > 0 && `${numberWord(away)} because nothing reaches ${away === 1 ? 'it' : 'them'}`,
  ].filter((part) => part !== false);
  const said = [
    parts.length > 0 && `${capital(listed(parts))}. Waiting costs no attempts.`,
    targets.some((target) => stateOf(target) === 'unknown') &&
      'Jobs of a target that no pod knows wait until one does.',
  ].filter((part) => part !== false);
  return said.join(' ') || 'Jobs go out as they come.';
}

export interface TargetState {
  paused: boolean;
  text: string;
  small?: string;
}

export function targetState(target: Target, times: Times): TargetState {
  const { paused_by, actor, reason, since, next_probe_at } = target;
  const state = stateOf(target);
  if (state === 'open') return { paused: false, text: 'Open' };
  if (state === 'unknown') {
    const small = 'deploy the code that registers it, or cancel its jobs';
    return { paused: false, text: 'No live pod knows it', small };
  }
  const from = since ? `since ${times.date(since)}` : 'paused';
  if (paused_by === 'admin') {
    const text = `Paused${actor ? ` by ${actor}` : ' by hand'}${reason ? `: “${reason}”` : ''}`;
    return { paused: true, text, small: `${from}; only a person resumes it` };
  }
  const next = next_probe_at ? `; asked again ${times.away(next_probe_at)}` : '';
  return { paused: true, text: `Cannot be reached${reason ? `: ${reason}` : ''}`, small: `${from}${next}` };
}

/** Of a target that is paused, or that nobody knows. */
export const troubleOf = ({ state, paused_by }: Pick<Target, 'state' | 'paused_by'>): Trouble =>
  state === 'open' ? 'unknown_target' : paused_by === 'admin' ? 'target_paused' : 'target_down';

/** `fast, at most once` */
export const targetKind = ({ lane, delivery_mode }: Pick<Target, 'lane' | 'delivery_mode'>): string =>
  [lane, delivery_mode?.replaceAll('_', ' ')].filter(Boolean).join(', ');

export function heldWhy({ reason, head, last_error }: BlockedKey): {
  icon: 'retry' | 'late' | 'paused' | 'slot' | 'dead' | 'limit';
  text: string;
  error?: string;
} {
  if (reason === 'retry')
    return { icon: 'retry', text: `run ${head.attempts} failed`, ...(last_error && { error: last_error }) };
  if (reason === 'scheduled') return { icon: 'late', text: 'was asked to start later' };
  if (reason === 'behind_dead') return { icon: 'dead', text: 'is dead', ...(last_error && { error: last_error }) };
  if (reason === 'rate_limited') return { icon: 'limit', text: 'its rate limit is used up' };
  if (reason === 'target_paused') return { icon: 'paused', text: 'its target is paused' };
  return { icon: 'slot', text: reason.replaceAll('_', ' ') };
}

type Settings = NonNullable<TargetDetail['settings']>;

/** How a target is set, as pairs for a list of facts. */
export function settingsWords(settings: Settings): [name: string, value: string][] {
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
  const facts: [string, string | undefined | false][] = [
    ['Attempts', max_attempts === 1 ? 'one' : `${countText(max_attempts)}${delaysText(retry_delays_ms)}`],
    ['A run may take', span(timeout_ms)],
    ['Limit', rate_limit && rateText(rate_limit)],
    ['At once', max_running !== undefined && plural(max_running, 'job')],
    ['In flight', max_in_flight !== undefined && plural(max_in_flight, 'job')],
    ['Keeps what is done', keep_done_ms ? span(keep_done_ms) : 'no'],
    ['Keeps what is dead', keep_dead_ms ? span(keep_dead_ms) : 'until somebody decides'],
  ];
  return facts.filter((fact): fact is [string, string] => typeof fact[1] === 'string');
}

/** The last wait is that of all further attempts. */
function delaysText(delays: readonly number[]): string {
  const last = delays.at(-1);
  if (last === undefined) return '';
  const first = delays.slice(0, delays.findLastIndex((delay) => delay !== last) + 1);
  const then = `every ${span(last)}`;
  return first.length === 0 ? `, ${then}` : `, after ${listed(first.map(span))}, then ${then}`;
}

const UNITS: readonly (readonly [number, string])[] = [
  [SECOND, 'second'],
  [MINUTE, 'minute'],
  [HOUR, 'hour'],
];

/** `50 a minute`, `5 in 10 s` */
export function rateText({ limit, window_ms }: { limit: number; window_ms: number }): string {
  const unit = UNITS.find(([ms]) => ms === window_ms)?.[1];
  return unit ? `${countText(limit)} a ${unit} and key` : `${countText(limit)} in ${span(window_ms)} and key`;
}

/** Before somebody opens it: another person may have a reason to keep it closed. */
export function whyPaused(target: Target, times: Times): string {
  const { paused, text, small } = targetState(target, times);
  return paused ? `${text}, ${small}.` : 'It is paused no more.';
}

export function resumeText({ counts, oldest_due_at, paused_by }: Target, times: Times): string {
  const { PENDING: waiting } = counts;
  const from = oldest_due_at ? `, ${verb(waiting, '', 'the first ')}since ${times.date(oldest_due_at)}` : '';
  const then = verb(
    waiting,
    'If it is due, it goes out at once.',
    'What is due goes out at once, in the order of its keys.',
  );
  const held =
    waiting.count === 0
      ? 'Nothing waits for it. What comes goes out at once.'
      : `${plural(waiting, 'job')} ${verb(waiting, 'waits', 'wait')}${from}. ${then}`;
  const engine =
    paused_by === 'engine' ? ' If it still cannot be reached, the engine pauses it again; no attempt is lost.' : '';
  return `${held}${engine}`;
}

/** One target: its answer. */
export function targetTitle({ name, state, paused_by, counts, known }: Target): string {
  if (state === 'paused') return paused_by === 'admin' ? `${name} is paused.` : `${name} cannot be reached.`;
  if (!known) return `No live pod knows ${name}.`;
  if (counts.DEAD.count > 0) return `${name} has ${plural(counts.DEAD, 'dead job')}.`;
  return `${name} is open.`;
}

export function targetLead(target: Target, times: Times): string {
  const { text, small } = targetState(target, times);
  const state = target.state === 'open' && target.known ? '' : `${text}${small ? `, ${small}` : ''}. `;
  const { succeeded, failed } = target.last_hour;
  const trouble = failed > 0 ? `, and ${plural(failed, 'run')} failed` : '';
  const went = `${succeeded === 0 ? 'Nothing' : plural(succeeded, 'job')} went out in the last hour${trouble}.`;
  return `${state}${went}`;
}
