/** Tracks a retry or cancel after its request returns, by polling until the affected jobs have finished. */
import { ApiError, withQuery, getJson } from '../api/client.js';
import type { AuditEntry, Count, Job, List } from '../../../admin/contract/index.js';
import { countWaiting, type BulkCancelResult } from '../api/bulk_actions.js';
import { exactly, numberOf } from '../ui_text/numbers.js';
import type { ExcludedJobs, Outcome } from '../ui_text/retry_jobs.js';
import { now } from './database_clock.js';
import type { SelectionItem } from './selected_jobs.js';
import { store, useStore } from './observable_value.js';

export interface TrackedAction {
  change: 'retry' | 'cancel';
  /** Number of jobs that were retried or cancelled. */
  count: number;
  /**
   * After a retry, the state of the retried jobs. After a cancel, the state of the jobs that could not be cancelled
   * because a pod was already sending them.
   */
  outcome: Outcome;
  /** Selected jobs that the user can still retry or cancel, for example after retrying only a few of them as a test. */
  rest?: readonly SelectionItem[];
  /** For a retry: selected jobs that could not be retried. */
  left?: ExcludedJobs;
  /** For a cancel: matching jobs that are still waiting, because the action stopped before it reached them. */
  remaining?: Count;
}

/** A result or error message to show after its dialog has closed. */
export interface Notice {
  title: string;
  text: string;
}

/**
 * The first interval for polling an action's outcome. Later intervals are longer, because polling can last for days if
 * the jobs belong to a paused target.
 */
const INITIAL_POLL_MS = 1_500;
const MAX_POLL_MS = 30_000;

const tracked = store<TrackedAction | Notice | undefined>(undefined);
export const useTrackedAction = (): TrackedAction | Notice | undefined => useStore(tracked);

let timer: ReturnType<typeof setTimeout> | undefined;
export function stopTracking(): void {
  clearTimeout(timer);
  tracked.set(undefined);
}

export function showNotice(notice: Notice): void {
  clearTimeout(timer);
  tracked.set(notice);
}

/** Polls the outcome until no job is waiting or running. */
function track(first: TrackedAction, fetchOutcome: () => Promise<Outcome>): void {
  clearTimeout(timer);
  tracked.set(first);
  const poll = async (): Promise<void> => {
    const before = tracked.get() as TrackedAction;
    // If the tab is hidden or the request fails, keep the previous outcome and poll again later.
    const outcome = document.hidden ? before.outcome : await fetchOutcome().catch(() => before.outcome);
    if (tracked.get() !== before) return; // the user closed the progress bar or started another action
    tracked.set({ ...first, outcome });
    scheduleNextPoll(outcome);
  };
  let wait = INITIAL_POLL_MS;
  const scheduleNextPoll = ({ waiting, running }: Outcome): void => {
    if (waiting + running > 0) timer = setTimeout(() => void poll(), wait);
    wait = Math.min(wait * 1.2, MAX_POLL_MS);
  };
  scheduleNextPoll(first.outcome);
}

interface Retried extends ExcludedJobs {
  count: number;
  actions: readonly string[];
  ids: readonly string[];
}

export function trackRetry(retried: Retried, rest?: readonly SelectionItem[]): void {
  const { count, missed, late, slow } = retried;
  const ended = new Map<string, Outcome>();
  const left = { missed, late, slow };
  const first = { change: 'retry', count, left, outcome: { ...NONE, waiting: count }, rest } as const;
  track(first, () => outcomeOf(retried, ended));
}

/**
 * Tracks the jobs that could not be cancelled because a pod was already sending them. If such a job fails, the user can
 * cancel it while it waits for its retry.
 */
export function trackCancel({ count, in_flight_ids: left, remaining }: BulkCancelResult, target: string): void {
  const rest = left.map((id) => ({ id, ...exactly(1), name: 'the job that was in flight', target, seen_at: now() }));
  const outcome = { ...NONE, waiting: left.length };
  track({ change: 'cancel', count, outcome, rest, remaining }, async () => {
    const waiting = numberOf(await countWaiting(rest));
    return { ...NONE, waiting, done: left.length - waiting };
  });
}

const NONE: Outcome = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };

/** Sums the outcomes of all retried jobs. `ended` caches finished jobs so that they are not fetched again. */
async function outcomeOf({ actions, ids }: Retried, ended: Map<string, Outcome>): Promise<Outcome> {
  const cachedOutcome = async (id: string): Promise<Outcome> => {
    const outcome = ended.get(id) ?? (await outcomeOfOne(id));
    if (outcome.waiting + outcome.running === 0) ended.set(id, outcome);
    return outcome;
  };
  const parts = await Promise.all([
    ...actions.map((id) => getJson<Outcome>(`audit/${id}/outcome`)),
    ...ids.map(cachedOutcome),
  ]);
  const sum = (name: keyof Outcome): number => parts.reduce((total, part) => total + part[name], 0);
  return {
    done: sum('done'),
    waiting: sum('waiting'),
    running: sum('running'),
    dead: sum('dead'),
    removed: sum('removed'),
    gone: sum('gone'),
  };
}

const OUTCOME_FIELDS = { DONE: 'done', PENDING: 'waiting', RUNNING: 'running', DEAD: 'dead' } as const;

/** Fetches the outcome of one retried job. A 404 is ambiguous: the job either succeeded or was deleted. */
async function outcomeOfOne(id: string): Promise<Outcome> {
  try {
    const { status } = await getJson<Job>(`jobs/${encodeURIComponent(id)}`);
    return { ...NONE, [OUTCOME_FIELDS[status]]: 1 };
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
    // The job no longer exists. Its latest audit entry may show whether it succeeded or was removed.
    const [last] = (await getJson<List<AuditEntry>>(withQuery('audit', { subject: id, limit: 1 }))).data;
    return last ? getJson<Outcome>(`audit/${last._id}/outcome`) : { ...NONE, gone: 1 };
  }
}
