/** Dialog for retrying dead jobs. Warns about duplicate delivery and offers to retry five jobs first as a trial. */
import { useState, type ReactNode } from 'react';
import { useQuery } from '../api/response_cache.js';
import { withQuery, getJson } from '../api/client.js';
import type { SearchResult, TargetDetail } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { clearSelection, totalOf, type SelectionItem } from '../state/selected_jobs.js';
import { trackRetry } from '../state/action_progress.js';
import { isOutcomeUnknown, selectedText } from '../ui_text/job_lists.js';
import { countText, exactly, plural } from '../ui_text/numbers.js';
import { TRIAL_SIZE, retryChecks, type NewerVersionCheck } from '../ui_text/retry_jobs.js';
import { msOf } from '../ui_text/dates_and_durations.js';
import { changeSelected, fetchNewestJobs } from '../api/bulk_actions.js';
import { Checks } from './consequences_checklist.js';
import { Confirm, type ReportProgress } from './generic_confirmation.js';
import { useFetchOnce } from './use_fetch_once.js';

/**
 * A retry of this many jobs or more is throttled by default, to protect a receiving service that has just recovered.
 */
const THROTTLE_THRESHOLD = 1_000;
const THROTTLED_RATE_PER_S = 50;

/**
 * Before a retry, the dialog checks whether a newer job with the same ordering key was already sent. It checks at most
 * this many of the selected jobs, because each check costs one request.
 */
const MAX_CHECKED = 20;

/**
 * The fallback result if `checkNewerVersions` fails. With this result, the dialog warns that a newer version of a
 * selected job may already have been sent.
 */
const NOT_CHECKED: NewerVersionCheck = { count: 0, checked: 0, keyed: true, more: true, died_at: 0 };

const SENT = ['RUNNING', 'DONE'];

/**
 * Counts the selected jobs that are outdated. A job is outdated if another job with the same ordering key and a higher
 * `version` was already sent. Only the newest selected jobs are checked.
 */
async function checkNewerVersions(selection: readonly SelectionItem[]): Promise<NewerVersionCheck> {
  const jobs = (await Promise.all(selection.slice(0, MAX_CHECKED).map((item) => fetchNewestJobs(item, MAX_CHECKED))))
    .flat()
    .slice(0, MAX_CHECKED);
  const results = await Promise.all(
    jobs.map(async ({ key, target, version }) => {
      if (key === undefined) return { newer: false, more: false };
      const { data, more } = await getJson<SearchResult>(withQuery('search', { q: key }));
      const others = data.filter((other) => other.key === key && other.target === target);
      const newer = others.some((other) => other.version > version && SENT.includes(other.status));
      return { newer, more: more && !newer };
    }),
  );
  const keyed = jobs.some(({ key }) => key !== undefined);
  const died_at = Math.min(...jobs.map(({ closed_at, updated_at }) => msOf(closed_at ?? updated_at)));
  const count = results.filter(({ newer }) => newer).length;
  return { count, checked: jobs.length, keyed, more: results.some(({ more }) => more), died_at };
}

/**
 * Returns the rest of the selection after the user has retried the first few jobs as a test. `tried` is the number of
 * those jobs.
 *
 * Only the counts need to change, because the filters already exclude the retried jobs. Such a job is either no longer
 * DEAD, or it became DEAD again after the filter's cutoff time.
 */
function withoutTrialJobs(selection: readonly SelectionItem[], tried: number): SelectionItem[] {
  let left = tried;
  return selection.flatMap((item) => {
    const taken = Math.min(left, item.count);
    left -= taken;
    return item.count > taken ? [{ ...item, count: item.count - taken }] : [];
  });
}

export function Retry({ selection, rest = false }: { selection: readonly SelectionItem[]; rest?: boolean }): ReactNode {
  const times = useTimes();
  const total = totalOf(selection);
  const targets = [...new Set(selection.map(({ target }) => target))];
  const { data: target } = useQuery<TargetDetail>(
    targets.length === 1 ? `targets/${encodeURIComponent(targets[0]!)}` : undefined,
  );
  const { data: newer, error } = useFetchOnce(selection, () => checkNewerVersions(selection));
  const maybe_delivered = totalOf(selection.filter(({ death }) => isOutcomeUnknown(death)));
  const checks = retryChecks({ total, maybe_delivered, newer: error ? NOT_CHECKED : newer, target, now: times.now });
  const offersTrial = !rest && total.count > TRIAL_SIZE;
  const [isTrial, setTrial] = useState(offersTrial);
  const [throttled, setThrottled] = useState(total.count >= THROTTLE_THRESHOLD);
  const number = isTrial ? exactly(TRIAL_SIZE) : total;
  const subject = total.count === 1 && !total.at_least ? 'job' : plural(number, 'job');

  const onConfirm = async (reason: string | undefined, reportProgress: ReportProgress): Promise<void> => {
    const changed = await changeSelected('retry', {
      selection,
      reason,
      ...(isTrial && { limit: TRIAL_SIZE }),
      ...(throttled && !isTrial && { rate_per_s: THROTTLED_RATE_PER_S }),
      progress: (count) => reportProgress(`Retried ${countText(count)}…`),
    });
    clearSelection();
    trackRetry(changed, isTrial ? withoutTrialJobs(selection, changed.count + changed.missed) : undefined);
    if (changed.error) throw changed.error;
  };

  return (
    <Confirm
      title={
        rest
          ? `Retry the remaining ${countText(total)}?`
          : `Retry ${total.count === 1 ? 'this job' : plural(total, 'job')}?`
      }
      confirmLabel={`Retry ${subject}`}
      onConfirm={onConfirm}
    >
      <p>{selectedText(selection, times)}</p>
      <Checks checks={checks} />
      {offersTrial && (
        <fieldset>
          <legend className="sr-only">Jobs to retry</legend>
          <label>
            <input type="radio" name="limit" checked={isTrial} onChange={() => setTrial(true)} /> Retry {TRIAL_SIZE}{' '}
            first and check the result
          </label>
          <label>
            <input type="radio" name="limit" checked={!isTrial} onChange={() => setTrial(false)} /> All{' '}
            {countText(total)}
          </label>
        </fieldset>
      )}
      {!isTrial && total.count >= THROTTLE_THRESHOLD && (
        <label className="throttle">
          <input type="checkbox" checked={throttled} onChange={() => setThrottled(!throttled)} /> Throttle to{' '}
          {THROTTLED_RATE_PER_S} jobs per second
        </label>
      )}
    </Confirm>
  );
}
