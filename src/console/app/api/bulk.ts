/**
 * Changes what is selected. A bulk route answers after a bounded number of jobs and says how many remain, so it is asked
 * again until none does; a filter that is frozen at a time has an end. Single jobs go through their own routes, which
 * people may use who may not change many at once.
 */
import { ApiError, change, query, read } from './client.js';
import type { BulkAnswer, BulkFilter, Count, Job, List, Status } from '../../../admin/contract/index.js';
import { unselect, type Pick } from '../state/selection.js';
import { exactly, sumOf } from '../messages/numbers.js';
import { msOf, SECOND } from '../messages/times.js';

export interface Changed {
  count: number;
  /** Of bulk actions, which the server can tell the outcome of. */
  actions: string[];
  /** Of jobs that were changed one by one. */
  ids: string[];
  /** Of those that were selected: somebody else had changed them, or they died after they were seen. */
  missed: number;
  /** Of those that were selected, and are still dead: they were to start before a time that is over. */
  late: Count;
  /** The same, had they waited for their turn at this pace. */
  slow: Count;
  /** Of a retry at a pace: the next ones start behind these, also those of another group. */
  next_at?: string;
  /** Ended it before all were asked for. */
  error?: ApiError;
}

export interface BulkOptions {
  picks: readonly Pick[];
  reason?: string;
  /** At most so many. */
  limit?: number;
  /** Of a retry: not all at once. */
  rate_per_s?: number;
  /** False: go no further. */
  progress?(count: number): boolean;
}

/** Also where the server stopped counting before it found one. */
const mayRemain = ({ remaining, remaining_at_least }: BulkAnswer): boolean => remaining > 0 || remaining_at_least;

/** Whether another call does more than the last, which began at `cursor`. */
const getsFurther = (answer: BulkAnswer, cursor: string | undefined): boolean =>
  mayRemain(answer) && (answer.changed > 0 || answer.next_cursor !== cursor);

export const frozenFilter = ({ filter, seen_at }: Pick): BulkFilter => ({
  ...filter,
  to: new Date(seen_at).toISOString(),
});

/** The newest jobs of a selection. */
export async function newestOf(pick: Pick, limit: number, status: Status = 'DEAD'): Promise<Job[]> {
  if (!pick.filter) return [await read<Job>(`jobs/${encodeURIComponent(pick.id)}`)];
  const { ids: _, to, ...filter } = frozenFilter(pick);
  return (await read<List<Job>>(query('jobs', { ...filter, status, limit, ...(status === 'DEAD' && { to }) }))).data;
}

/** Of waiting jobs: all of a target as they were seen, or single ones. */
function waitingFilter(picks: readonly Pick[]): BulkFilter {
  const group = picks.find(({ filter }) => filter);
  return group ? frozenFilter(group) : { ids: picks.map(({ id }) => id) };
}

/** By the request that cancels them, so that both mean the same jobs. */
export async function countWaiting(picks: readonly Pick[]): Promise<Count> {
  const body = { filter: waitingFilter(picks), dry_run: true };
  const { remaining, remaining_at_least } = await change<BulkAnswer>('POST', 'jobs/bulk/cancel', body);
  return { count: remaining, at_least: remaining_at_least };
}

/** Of one request: more could not be asked for together. */
const MOST_IDS = 1_000;

export interface Cancelled {
  count: number;
  /** Ids of those that were being sent, and left alone. */
  left: string[];
  /** Others that were meant too, and wait as before: somebody stopped it, or they were not found in time. */
  remaining: Count;
}

export async function cancelWaiting({ picks, reason, progress }: BulkOptions): Promise<Cancelled> {
  const filter = waitingFilter(picks);
  const left = new Set<string>();
  let count = 0;
  let cursor: string | undefined;
  for (;;) {
    const body = { filter, reason, cursor };
    const answer = await change<BulkAnswer>('POST', 'jobs/bulk/cancel', body).catch((error: unknown) => {
      throw error instanceof ApiError ? error.after(count) : error;
    });
    count += answer.changed;
    for (const id of answer.in_flight_ids ?? []) if (left.size < MOST_IDS) left.add(id);
    if (progress?.(count) === false || !getsFurther(answer, cursor))
      return { count, left: [...left], remaining: { count: answer.remaining, at_least: answer.remaining_at_least } };
    cursor = answer.next_cursor;
  }
}

/** Throws if nothing was changed. */
export async function changeSelected(action: 'retry' | 'skip', options: BulkOptions): Promise<Changed> {
  const { picks, limit = Infinity, reason, progress } = options;
  const changed: Changed = { count: 0, actions: [], ids: [], missed: 0, late: exactly(0), slow: exactly(0) };
  let refused = new ApiError(409, 'invalid_status', 'they are dead no more');
  try {
    for (const pick of picks) {
      if (changed.count >= limit || (changed.count > 0 && progress?.(changed.count) === false)) break;
      if (pick.filter) refused = (await changeGroup(action, pick, options, changed)) ?? refused;
      else {
        const refusal = await changeOne(action, pick, reason);
        refused = refusal ?? refused;
        if (refusal?.code === 'died_again') unselect(pick.id); // whoever still wants it looks at it first
        changed[refusal ? 'missed' : 'count']++;
        if (!refusal) changed.ids.push(pick.id);
      }
    }
  } catch (error) {
    if (!(error instanceof ApiError) || changed.count === 0) throw error;
    changed.error = error.after(changed.count);
  }
  if (changed.count === 0) throw refused;
  return changed;
}

/** Answers what was said where somebody was faster: that must not keep the others from being changed. */
async function changeOne(
  action: string,
  { id, closed_at }: Pick,
  reason: string | undefined,
): Promise<ApiError | undefined> {
  try {
    await change('POST', `jobs/${encodeURIComponent(id)}/${action}`, { reason, closed_at });
    return undefined;
  } catch (error) {
    if (error instanceof ApiError && [404, 409].includes(error.status)) return error;
    throw error;
  }
}

/** Answers why some of the group could not be changed, if somebody was not just faster. */
async function changeGroup(
  action: string,
  pick: Pick,
  options: BulkOptions,
  changed: Changed,
): Promise<ApiError | undefined> {
  const { limit = Infinity, reason, rate_per_s, progress } = options;
  const filter = frozenFilter(pick);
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
    const answer = await change<BulkAnswer>('POST', `jobs/bulk/${action}`, body);
    changed.count += answer.changed;
    if (answer.until) changed.next_at = new Date(msOf(answer.until) + SECOND).toISOString();
    if (answer.action_id) changed.actions.push(answer.action_id);
    const goOn = progress?.(changed.count) !== false && changed.count < limit;
    if (goOn && getsFurther(answer, cursor)) {
      cursor = answer.next_cursor;
      continue;
    }
    const { too_late: late = exactly(0), too_slow: slow = exactly(0) } = answer;
    changed.late = sumOf([changed.late, late]);
    changed.slow = sumOf([changed.slow, slow]);
    const known = sumOf([late, slow, exactly(changed.count - before)]);
    if (!mayRemain(answer) && !pick.at_least && !known.at_least)
      changed.missed += Math.max(0, pick.count - known.count);
    if (late.count === 0) return undefined;
    return new ApiError(409, 'too_late', 'they were to start before a time that is over: remove them');
  }
}
