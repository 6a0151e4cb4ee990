/** Lists of jobs, in words. */
import type { Count, DeadGroup, DeathClass, Job, WaitReason } from '../../../admin/contract/index.js';
import { capital, countText, numberOf, plural, sumOf, verb } from './numbers.js';
import { when } from './matters.js';
import { msOf, type Times } from './times.js';

interface Narrowed {
  readonly target?: string;
  readonly key?: string;
  readonly code?: string;
}

/** What a list was narrowed by: ` of http:invoices with the key DO-1`. */
const of = ({ target, key, code }: Narrowed = {}): string =>
  [target && ` of ${target}`, key && ` with the key ${key}`, code && `${key ? ' and' : ' with'} the code ${code}`]
    .filter(Boolean)
    .join('');

/** Where no index helps, the server looks at the newest jobs only, and says that there may be more. */
const among = ({ at_least }: Count): string => (at_least ? ' among the newest ones' : '');

export function deadTitle(count: Count, reasons: Count | undefined, by?: Narrowed): string {
  if (count.count === 0) return `No job${of(by)} is dead${among(count)}.`;
  const why = reasons && reasons.count > 0 ? `, for ${plural(reasons, 'reason')}` : '';
  return `${plural(count, 'job')}${of(by)} ${verb(count, 'is', 'are')} dead${why}.`;
}

/** What most of them wait for, when it is more than half. */
const MOST: Partial<Record<WaitReason, string>> = {
  retry: 'for their next try',
  scheduled: 'for a time that was asked for',
  rate_limited: 'for a target at its limit',
  target_paused: 'for paused targets',
  behind_key: 'behind an older job of their key',
  behind_dead: 'behind a dead job of their key',
  max_running: 'until another has ended',
  no_owner: 'because nobody serves their partition',
};

/** The same where only one target is looked at. */
const MOST_OF_ONE: Partial<Record<WaitReason, string>> = {
  rate_limited: 'while it is at its limit',
  target_paused: 'while it is paused',
};

export function waitingTitle(count: Count, reasons: Partial<Record<WaitReason, Count>>, by?: Narrowed): string {
  if (count.count === 0) return `No job${of(by)} waits${among(count)}.`;
  const start = `${plural(count, 'job')}${of(by)} ${verb(count, 'waits', 'wait')}`;
  const counted = Object.entries(reasons) as [WaitReason, Count][];
  const all = counted.reduce((sum, [, { count: n }]) => sum + n, 0);
  const [reason, most] = counted.reduce<[WaitReason, Count] | []>(
    (best, entry) => (!best[1] || entry[1].count > best[1].count ? entry : best),
    [],
  );
  const why = reason && ((by?.target && MOST_OF_ONE[reason]) ?? MOST[reason]);
  if (!why || !most || most.count * 2 <= all || all === 1) return `${start}.`;
  const share = most.count === all ? (by?.target ? ` ${why}` : `, all of them ${why}`) : `, most of them ${why}`;
  return `${start}${share}.`;
}

export function runningTitle(count: Count, by?: Narrowed): string {
  if (count.count === 0) return `No job${of(by)} runs right now.`;
  return `${plural(count, 'job')}${of(by)} ${verb(count, 'runs', 'run')}.`;
}

export function doneTitle(count: Count, by?: Narrowed): string {
  if (count.count === 0) return `No finished job${of(by)} is kept.`;
  return `${plural(count, 'finished job')}${of(by)} ${verb(count, 'is', 'are')} still kept.`;
}

interface Fate {
  /** Whether the receiver may have it already. */
  arrived: string;
  advice: string;
}

const DOUBT = 'Ask the receiver first: a retry may double';
const FATES: Record<DeathClass, (them: string) => Fate> = {
  answered: (them) => ({
    arrived: 'Not delivered.',
    advice: `Every attempt was answered with an error. Retry ${them} once the cause is mended.`,
  }),
  rejected: (them) => ({
    arrived: 'Not delivered.',
    advice: `The receiver refused for good. Retry ${them} once the cause is mended.`,
  }),
  unknown: (them) => ({ arrived: 'May have arrived.', advice: `Sent, but never answered. ${DOUBT} ${them}.` }),
  timed_out: (them) => ({ arrived: 'May have arrived.', advice: `Sent, but not answered in time. ${DOUBT} ${them}.` }),
  taken_over: (them) => ({
    arrived: 'May have arrived.',
    advice: `The pod died while it sent ${them}. ${DOUBT} ${them}.`,
  }),
  lease_expired: (them) => ({
    arrived: 'May be half done.',
    advice: `The pod died while it ran ${them}, again and again. Look at what was done before you retry.`,
  }),
};

/** Says which deaths leave open whether the receiver has the job. */
export const inDoubt = (death: string | undefined): boolean =>
  death !== undefined && death !== 'answered' && death !== 'rejected';

export function fateOf(death: DeathClass, count: Count): Fate {
  const them = verb(count, 'it', 'them');
  return (FATES[death] as ((them: string) => Fate) | undefined)?.(them) ?? FATES.unknown(them);
}

/** One group, told apart from the others: for the selection and for dialogs. */
export const groupName = ({ last_error, error, target }: Pick<DeadGroup, 'last_error' | 'error' | 'target'>): string =>
  `“${last_error ?? error}” in ${target}`;

/** Waiting jobs of one target, as a filter narrows them: `jobs of a:b with the key DO-1`. */
export const waitingName = (by: Narrowed): string => `jobs${of(by)}`;

interface Selected extends Count {
  name: string;
  seen_at: number;
  /** Of a group. */
  filter?: object;
}

/** In words, what is selected, and when it was seen: what comes later is not touched. */
export function selectedText(picks: readonly Selected[], times: Times, state: 'dead' | 'waiting' = 'dead'): string {
  const [only] = picks;
  const what = picks.length === 1 ? only!.name : `the ${plural(sumOf(picks), 'job')} you selected`;
  if (!picks.some(({ filter }) => filter)) return `${capital(what)}.`;
  const seen = times.clock(Math.min(...picks.map(({ seen_at }) => seen_at)), true);
  return state === 'dead'
    ? `${capital(what)}, dead until ${seen}. Jobs that die later are not touched.`
    : `All ${what} that waited at ${seen}. Jobs that come later are not touched.`;
}

export interface Why {
  icon: 'retry' | 'late' | 'limit' | 'paused' | 'behind' | 'slot' | 'dead';
  /** As the reason of one job. */
  text: string;
  /** What somebody can do about it. */
  advice?: string;
}

type Waiting = Pick<Job, 'run_at' | 'next_run_at' | 'last_error' | 'wait_reason' | 'attempts'>;

const WHYS: Record<WaitReason, (job: Waiting, times: Times) => Why> = {
  due: () => ({ icon: 'slot', text: 'is about to start' }),
  retry: ({ next_run_at, last_error }, { date }) => ({
    icon: 'retry',
    text: `tries again ${when(date(next_run_at))}${last_error ? `, after “${last_error}”` : ''}`,
  }),
  scheduled: ({ next_run_at }, { date }) => ({ icon: 'late', text: `was asked to start ${when(date(next_run_at))}` }),
  rate_limited: () => ({ icon: 'limit', text: 'its target is at its limit' }),
  target_paused: () => ({ icon: 'paused', text: 'its target is paused' }),
  behind_key: () => ({ icon: 'behind', text: 'behind an older job of its key' }),
  behind_dead: () => ({ icon: 'dead', text: 'behind a dead job of its key', advice: 'retry or remove that one' }),
  max_running: () => ({ icon: 'slot', text: 'until another job of its target has ended' }),
  no_owner: () => ({ icon: 'dead', text: 'nobody serves its partition' }),
};

/** Where the server did not look for the reason, as in a search, the row tells some of them. */
function likelyReason({ run_at, next_run_at, attempts, last_error }: Waiting, { now }: Times): WaitReason | undefined {
  if (msOf(next_run_at) <= now) return undefined;
  if (attempts > 0 || last_error) return 'retry';
  return msOf(run_at) > now ? 'scheduled' : 'behind_key'; // put off although it was due: by the first of its key
}

export function whyItWaits(job: Waiting, times: Times): Why {
  const reason = job.wait_reason ?? likelyReason(job, times);
  const say = reason && (WHYS[reason] as (typeof WHYS)[WaitReason] | undefined);
  return say ? say(job, times) : { icon: 'late', text: 'waits for its turn' };
}

/** Counts per reason, above the list: `1,204 for paused targets`. The second text is that of a single job. */
const REASONS: readonly (readonly [WaitReason, Why['icon'], string, string?])[] = [
  ['no_owner', 'dead', 'served by nobody'],
  ['target_paused', 'paused', 'for paused targets', 'for a paused target'],
  ['rate_limited', 'limit', 'at their limit', 'at its limit'],
  ['retry', 'retry', 'try again', 'tries again'],
  ['behind_dead', 'dead', 'behind a dead one of their key', 'behind a dead one of its key'],
  ['behind_key', 'behind', 'behind another of their key', 'behind another of its key'],
  ['max_running', 'slot', 'until another has ended'],
  ['scheduled', 'late', 'with a later start'],
  ['due', 'slot', 'about to start'],
];

interface ReasonWords extends Pick<Why, 'icon' | 'text'> {
  reason: WaitReason;
  count: Count;
}

export const reasonWords = (reasons: Partial<Record<WaitReason, Count>>, target?: string): ReasonWords[] =>
  REASONS.flatMap(([reason, icon, many, one = many]) => {
    const count = reasons[reason];
    return count && count.count > 0
      ? [{ reason, icon, count, text: (target && MOST_OF_ONE[reason]) ?? verb(count, one, many) }]
      : [];
  });

/** Behind the line under which new rows wait: nothing moves under the pointer. */
export function newText(before: Count, after: Count, since: string): string {
  const more = numberOf(after) - numberOf(before);
  return more > 0 && !after.at_least ? `${countText(more)} more since ${since}` : `Changed since ${since}`;
}
