/** The texts that the job lists show. */
import type { Count, DeadGroup, DeathClass, Job, WaitReason } from '../../../admin/contract/index.js';
import { capitalize, countText, numberOf, plural, sumOf, singularOrPlural } from './numbers.js';
import { withPreposition } from './health_issues.js';
import { msOf, type TimeFormatter } from './dates_and_durations.js';

interface ListFilter {
  readonly target?: string;
  readonly key?: string;
  readonly code?: string;
}

/** Describes the active filters, for example ` in http:invoices with key DO-1`. */
const filterText = ({ target, key, code }: ListFilter = {}): string =>
  [target && ` in ${target}`, key && ` with key ${key}`, code && `${key ? ' and' : ' with'} code ${code}`]
    .filter(Boolean)
    .join('');

/**
 * Returns a note for a list's headline if the job count is only a lower bound. If no index covers the list's filter,
 * the server scans only the newest jobs, so the count can be incomplete.
 */
const scanLimitText = ({ at_least }: Count): string => (at_least ? ' (only the newest were searched)' : '');

export function deadTitle(count: Count, reasons: Count | undefined, listFilter?: ListFilter): string {
  if (count.count === 0) return `No dead jobs${filterText(listFilter)}${scanLimitText(count)}.`;
  const reasonText = reasons && reasons.count > 0 ? ` (${plural(reasons, 'cause')})` : '';
  return `${plural(count, 'job')}${filterText(listFilter)} ${singularOrPlural(count, 'is', 'are')} dead${reasonText}.`;
}

/**
 * One phrase per wait reason. If more than half of the waiting jobs have the same reason, the list's headline includes
 * its phrase.
 */
const MAIN_REASONS: Partial<Record<WaitReason, string>> = {
  retry: 'for a retry',
  scheduled: 'for their scheduled time',
  rate_limited: 'because of rate limits',
  target_paused: 'for paused targets',
  behind_key: 'behind an older job with the same key',
  behind_dead: 'behind a dead job with the same key',
  max_running: 'for a concurrency slot',
  no_owner: 'for a partition owner',
};

/** These phrases replace those in `MAIN_REASONS` if the list shows only one target. */
const SINGLE_TARGET_REASONS: Partial<Record<WaitReason, string>> = {
  rate_limited: 'because of the rate limit',
  target_paused: 'because the target is paused',
};

export function waitingTitle(
  count: Count,
  reasons: Partial<Record<WaitReason, Count>>,
  listFilter?: ListFilter,
): string {
  if (count.count === 0) return `No waiting jobs${filterText(listFilter)}${scanLimitText(count)}.`;
  const start = `${plural(count, 'job')}${filterText(listFilter)} ${singularOrPlural(count, 'is', 'are')} waiting`;
  const counted = Object.entries(reasons) as [WaitReason, Count][];
  const all = counted.reduce((sum, [, { count: n }]) => sum + n, 0);
  const [reason, largest] = counted.reduce<[WaitReason, Count] | []>(
    (best, entry) => (!best[1] || entry[1].count > best[1].count ? entry : best),
    [],
  );
  const reasonText = reason && ((listFilter?.target && SINGLE_TARGET_REASONS[reason]) ?? MAIN_REASONS[reason]);
  if (!reasonText || !largest || largest.count * 2 <= all || all === 1) return `${start}.`;
  const share =
    largest.count === all ? (listFilter?.target ? ` ${reasonText}` : `, all ${reasonText}`) : `, mostly ${reasonText}`;
  return `${start}${share}.`;
}

export function runningTitle(count: Count, listFilter?: ListFilter): string {
  if (count.count === 0) return `No running jobs${filterText(listFilter)}.`;
  return `${plural(count, 'job')}${filterText(listFilter)} ${singularOrPlural(count, 'is', 'are')} running.`;
}

export function doneTitle(count: Count, listFilter?: ListFilter): string {
  if (count.count === 0) return `No completed jobs${filterText(listFilter)} are retained.`;
  return `${plural(count, 'completed job')}${filterText(listFilter)} ${singularOrPlural(count, 'is', 'are')} retained.`;
}

interface FailureExplanation {
  /** A sentence that says whether the job may have been delivered. */
  delivery: string;
  advice: string;
}

const DUPLICATE_WARNING = 'Check the receiver first: a retry may duplicate';
const FAILURE_EXPLANATIONS: Record<DeathClass, (them: string) => FailureExplanation> = {
  answered: (them) => ({
    delivery: 'Not delivered.',
    advice: `Every attempt returned an error. Fix the cause, then retry ${them}.`,
  }),
  rejected: (them) => ({
    delivery: 'Not delivered.',
    advice: `The receiver returned a permanent error. Fix the cause, then retry ${them}.`,
  }),
  unknown: (them) => ({
    delivery: 'May have been delivered.',
    advice: `Sent, but no response was received. ${DUPLICATE_WARNING} ${them}.`,
  }),
  timed_out: (them) => ({
    delivery: 'May have been delivered.',
    advice: `Sent, but timed out. ${DUPLICATE_WARNING} ${them}.`,
  }),
  taken_over: (them) => ({
    delivery: 'May have been delivered.',
    advice: `The pod crashed while sending ${them}. ${DUPLICATE_WARNING} ${them}.`,
  }),
  lease_expired: (them) => ({
    delivery: 'May be partly done.',
    advice: `Pods crashed repeatedly while running ${them}. Check for partial results before you retry.`,
  }),
};

/** True if a dead job with this failure class may still have been delivered. */
export const isOutcomeUnknown = (death: string | undefined): boolean =>
  death !== undefined && death !== 'answered' && death !== 'rejected';

export function explainFailure(death: DeathClass, count: Count): FailureExplanation {
  const them = singularOrPlural(count, 'it', 'them');
  return (
    (FAILURE_EXPLANATIONS[death] as ((them: string) => FailureExplanation) | undefined)?.(them) ??
    FAILURE_EXPLANATIONS.unknown(them)
  );
}

/** Label for a group of dead jobs in the selection bar and in dialogs. */
export const groupName = ({ last_error, error, target }: Pick<DeadGroup, 'last_error' | 'error' | 'target'>): string =>
  `“${last_error ?? error}” in ${target}`;

/** Label for a filtered set of waiting jobs, for example `jobs in a:b with key DO-1`. */
export const waitingName = (listFilter: ListFilter): string => `jobs${filterText(listFilter)}`;

interface Selected extends Count {
  name: string;
  seen_at: number;
  /** Set for a group of jobs, not for a single job. */
  filter?: object;
}

/**
 * Describes the selected jobs. If the user selected a whole group of jobs, the text also says when the list was loaded.
 * The action does not affect jobs that entered the group after that time.
 */
export function selectedText(
  selection: readonly Selected[],
  times: TimeFormatter,
  state: 'dead' | 'waiting' = 'dead',
): string {
  const [only] = selection;
  const subject = selection.length === 1 ? only!.name : `the ${plural(sumOf(selection), 'job')} you selected`;
  if (!selection.some(({ filter }) => filter)) return `${capitalize(subject)}.`;
  const cutoff = times.clock(Math.min(...selection.map(({ seen_at }) => seen_at)), true);
  return state === 'dead'
    ? `${capitalize(subject)}, failed before ${cutoff}. Jobs that fail later are not affected.`
    : `All ${subject} that were waiting at ${cutoff}. Jobs enqueued later are not affected.`;
}

export interface WaitExplanation {
  icon: 'retry' | 'late' | 'limit' | 'paused' | 'behind' | 'slot' | 'dead';
  /** A phrase that completes "The job is …". */
  text: string;
  /** Suggested action for the user. */
  advice?: string;
}

type Waiting = Pick<Job, 'run_at' | 'next_run_at' | 'last_error' | 'wait_reason' | 'attempts'>;

const WAIT_EXPLANATIONS: Record<WaitReason, (job: Waiting, times: TimeFormatter) => WaitExplanation> = {
  due: () => ({ icon: 'slot', text: 'about to start' }),
  retry: ({ next_run_at, last_error }, { date }) => ({
    icon: 'retry',
    text: `waiting to retry ${withPreposition(date(next_run_at))}${last_error ? ` after “${last_error}”` : ''}`,
  }),
  scheduled: ({ next_run_at }, { date }) => ({
    icon: 'late',
    text: `scheduled to start ${withPreposition(date(next_run_at))}`,
  }),
  rate_limited: () => ({ icon: 'limit', text: 'rate limited' }),
  target_paused: () => ({ icon: 'paused', text: 'waiting for a paused target' }),
  behind_key: () => ({ icon: 'behind', text: 'blocked by an older job with the same key' }),
  behind_dead: () => ({
    icon: 'dead',
    text: 'blocked by a dead job with the same key',
    advice: 'retry or skip the dead job',
  }),
  max_running: () => ({ icon: 'slot', text: 'waiting for a concurrency slot' }),
  no_owner: () => ({ icon: 'dead', text: 'waiting for a partition owner' }),
};

/** Infers the wait reason from the job's fields. Used if the server did not supply a `wait_reason`. */
function likelyReason(
  { run_at, next_run_at, attempts, last_error }: Waiting,
  { now }: TimeFormatter,
): WaitReason | undefined {
  if (msOf(next_run_at) <= now) return undefined;
  if (attempts > 0 || last_error) return 'retry';
  // If `run_at` has passed but `next_run_at` has not, assume that the job waits for an earlier job with the same
  // ordering key.
  return msOf(run_at) > now ? 'scheduled' : 'behind_key';
}

export function explainWait(job: Waiting, times: TimeFormatter): WaitExplanation {
  const reason = job.wait_reason ?? likelyReason(job, times);
  const explain = reason && (WAIT_EXPLANATIONS[reason] as (typeof WAIT_EXPLANATIONS)[WaitReason] | undefined);
  return explain ? explain(job, times) : { icon: 'late', text: 'queued' };
}

/**
 * Labels for the wait reason counts above the job list, such as `96 rate limited`. If an entry has a second label, that
 * label is used for a count of one.
 */
const REASONS: readonly (readonly [WaitReason, WaitExplanation['icon'], string, string?])[] = [
  ['no_owner', 'dead', 'without a partition owner'],
  ['target_paused', 'paused', 'in paused targets', 'in a paused target'],
  ['rate_limited', 'limit', 'rate limited'],
  ['retry', 'retry', 'waiting to retry'],
  ['behind_dead', 'dead', 'blocked by a dead job'],
  ['behind_key', 'behind', 'blocked by an older job'],
  ['max_running', 'slot', 'waiting for a concurrency slot'],
  ['scheduled', 'late', 'scheduled for later'],
  ['due', 'slot', 'about to start'],
];

interface WaitReasonLabel extends Pick<WaitExplanation, 'icon' | 'text'> {
  reason: WaitReason;
  count: Count;
}

export const waitReasonLabels = (reasons: Partial<Record<WaitReason, Count>>, target?: string): WaitReasonLabel[] =>
  REASONS.flatMap(([reason, icon, many, one = many]) => {
    const count = reasons[reason];
    return count && count.count > 0
      ? [{ reason, icon, count, text: (target && SINGLE_TARGET_REASONS[reason]) ?? singularOrPlural(count, one, many) }]
      : [];
  });

/** Text of the notice about a deferred list update, such as "3 more since 02:41". */
export function pendingUpdateText(before: Count, after: Count, since: string): string {
  const more = numberOf(after) - numberOf(before);
  return more > 0 && !after.at_least ? `${countText(more)} more since ${since}` : `Changed since ${since}`;
}
