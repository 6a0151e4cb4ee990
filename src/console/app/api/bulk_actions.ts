/**
 * Retries, skips or cancels the selected jobs.
 *
 * A bulk route changes a limited number of jobs per request, so this code repeats the request until no job remains. The
 * filter excludes jobs that are newer than the displayed list, so the loop always ends.
 *
 * The bulk routes require the `admin` role. Dead jobs that were selected one by one use the single-job routes instead,
 * so that a user without that role can retry them.
 */
import { ApiError, sendAction, withQuery, getJson } from './client.js';
import type { BulkResult, BulkFilter, Count, Job, List, Status } from '../../../admin/contract/index.js';
import { unselect, type SelectionItem } from '../state/selected_jobs.js';
import { exactly, sumOf } from '../ui_text/numbers.js';
import { msOf, SECOND } from '../ui_text/dates_and_durations.js';

export interface BulkActionResult {
  count: number;
  /** The audit log ids of the bulk requests. The console uses them to query what happened to the jobs. */
  actions: string[];
  /** Ids of the jobs that were changed through the single-job routes. */
  ids: string[];
  /**
   * The number of selected jobs that were not changed. Either another user changed them first, or they became DEAD
   * again after the list was loaded.
   */
  missed: number;
  /** Selected jobs that stay DEAD because their deadline for starting (`start_before`) has passed. */
  late: Count;
  /** Selected jobs that stay DEAD because the throttled retry would start them after their `start_before` deadline. */
  slow: Count;
  /**
   * For a throttled retry: the earliest time at which the jobs of the next request may run. All requests of the action
   * share this value, so that the rate applies to the whole selection.
   */
  next_at?: string;
  /** The error that interrupted the action after some jobs were changed. */
  error?: ApiError;
}

export interface BulkOptions {
  selection: readonly SelectionItem[];
  reason?: string;
  /** Maximum number of jobs to change. */
  limit?: number;
  /** Throttles a retry to this many jobs per second. */
  rate_per_s?: number;
  /** Called with the number of jobs changed so far. Return false to stop. */
  progress?(count: number): boolean;
}

/** True if the server found more jobs that match the filter, or if it stopped searching before the end. */
const mayRemain = ({ remaining, remaining_at_least }: BulkResult): boolean => remaining > 0 || remaining_at_least;

/**
 * True if another request is worthwhile: more jobs may match, and the last request changed jobs or moved the cursor.
 */
const madeProgress = (response: BulkResult, cursor: string | undefined): boolean =>
  mayRemain(response) && (response.changed > 0 || response.next_cursor !== cursor);

export const filterWithCutoff = ({ filter, seen_at }: SelectionItem): BulkFilter => ({
  ...filter,
  to: new Date(seen_at).toISOString(),
});

/** Fetches the newest jobs of a selected group, or the selected job itself. */
export async function fetchNewestJobs(item: SelectionItem, limit: number, status: Status = 'DEAD'): Promise<Job[]> {
  if (!item.filter) return [await getJson<Job>(`jobs/${encodeURIComponent(item.id)}`)];
  const { ids: _, to, ...filter } = filterWithCutoff(item);
  return (await getJson<List<Job>>(withQuery('jobs', { ...filter, status, limit, ...(status === 'DEAD' && { to }) })))
    .data;
}

/**
 * Builds the bulk filter for waiting jobs. After "Select all", this is the list's filter, limited to the jobs that
 * existed when the list was loaded. Otherwise it is a list of job ids.
 */
function waitingFilter(selection: readonly SelectionItem[]): BulkFilter {
  const group = selection.find(({ filter }) => filter);
  return group ? filterWithCutoff(group) : { ids: selection.map(({ id }) => id) };
}

/**
 * Counts the selected jobs that are still waiting. It sends the cancel request as a dry run, so that counting and
 * cancelling use the same filter.
 */
export async function countWaiting(selection: readonly SelectionItem[]): Promise<Count> {
  const body = { filter: waitingFilter(selection), dry_run: true };
  const { remaining, remaining_at_least } = await sendAction<BulkResult>('POST', 'jobs/bulk/cancel', body);
  return { count: remaining, at_least: remaining_at_least };
}

/** The API accepts at most this many ids per request. */
const MAX_IDS = 1_000;

export interface BulkCancelResult {
  count: number;
  /** Ids of the jobs that could not be cancelled because a pod was already sending them. */
  in_flight_ids: string[];
  /** Selected jobs that are still waiting, because the user or the server stopped the action before it reached them. */
  remaining: Count;
}

export async function cancelWaiting({ selection, reason, progress }: BulkOptions): Promise<BulkCancelResult> {
  const filter = waitingFilter(selection);
  const left = new Set<string>();
  let count = 0;
  let cursor: string | undefined;
  for (;;) {
    const body = { filter, reason, cursor };
    const response = await sendAction<BulkResult>('POST', 'jobs/bulk/cancel', body).catch((error: unknown) => {
      throw error instanceof ApiError ? error.withChangedCount(count) : error;
    });
    count += response.changed;
    for (const id of response.in_flight_ids ?? []) if (left.size < MAX_IDS) left.add(id);
    if (progress?.(count) === false || !madeProgress(response, cursor))
      return {
        count,
        in_flight_ids: [...left],
        remaining: { count: response.remaining, at_least: response.remaining_at_least },
      };
    cursor = response.next_cursor;
  }
}

/** Retries or skips the selected dead jobs. Throws if no job was changed. */
export async function changeSelected(action: 'retry' | 'skip', options: BulkOptions): Promise<BulkActionResult> {
  const { selection, limit = Infinity, reason, progress } = options;
  const changed: BulkActionResult = { count: 0, actions: [], ids: [], missed: 0, late: exactly(0), slow: exactly(0) };
  let lastConflict = new ApiError(409, 'invalid_status', 'the selected jobs are no longer dead');
  try {
    for (const item of selection) {
      if (changed.count >= limit || (changed.count > 0 && progress?.(changed.count) === false)) break;
      if (item.filter) lastConflict = (await changeGroup(action, item, options, changed)) ?? lastConflict;
      else {
        const conflict = await changeOne(action, item, reason);
        lastConflict = conflict ?? lastConflict;
        // The job was retried and failed again after the list was loaded. The user must review that failure first.
        if (conflict?.code === 'died_again') unselect(item.id);
        changed[conflict ? 'missed' : 'count']++;
        if (!conflict) changed.ids.push(item.id);
      }
    }
  } catch (error) {
    if (!(error instanceof ApiError) || changed.count === 0) throw error;
    changed.error = error.withChangedCount(changed.count);
  }
  if (changed.count === 0) throw lastConflict;
  return changed;
}

/**
 * Retries or skips one job. Returns a 404 or 409 error instead of throwing it, so that a conflict on this job does not
 * stop the action for the other selected jobs.
 */
async function changeOne(
  action: string,
  { id, closed_at }: SelectionItem,
  reason: string | undefined,
): Promise<ApiError | undefined> {
  try {
    await sendAction('POST', `jobs/${encodeURIComponent(id)}/${action}`, { reason, closed_at });
    return undefined;
  } catch (error) {
    if (error instanceof ApiError && [404, 409].includes(error.status)) return error;
    throw error;
  }
}

/**
 * Retries or skips a selected group of dead jobs, and adds the results to `changed`. Returns an error if the
 * `start_before` deadline of some jobs has passed.
 */
async function changeGroup(
  action: string,
  item: SelectionItem,
  options: BulkOptions,
  changed: BulkActionResult,
): Promise<ApiError | undefined> {
  const { limit = Infinity, reason, rate_per_s, progress } = options;
  const filter = filterWithCutoff(item);
  const before = changed.count;
  let cursor: string | undefined;
  for (;;) {
    const left = limit - changed.count;
    const body = {
      filter,
      reason,
      rate_per_s,
      start_at: changed.next_at,
      cursor,
      ...(Number.isFinite(left) && { limit: left }),
    };
    const response = await sendAction<BulkResult>('POST', `jobs/bulk/${action}`, body);
    changed.count += response.changed;
    if (response.until) changed.next_at = new Date(msOf(response.until) + SECOND).toISOString();
    if (response.action_id) changed.actions.push(response.action_id);
    const shouldContinue = progress?.(changed.count) !== false && changed.count < limit;
    if (shouldContinue && madeProgress(response, cursor)) {
      cursor = response.next_cursor;
      continue;
    }
    const { too_late: late = exactly(0), too_slow: slow = exactly(0) } = response;
    changed.late = sumOf([changed.late, late]);
    changed.slow = sumOf([changed.slow, slow]);
    const accountedFor = sumOf([late, slow, exactly(changed.count - before)]);
    if (!mayRemain(response) && !item.at_least && !accountedFor.at_least)
      changed.missed += Math.max(0, item.count - accountedFor.count);
    if (late.count === 0) return undefined;
    return new ApiError(409, 'too_late', 'the start deadline of these jobs has passed; skip them instead');
  }
}
