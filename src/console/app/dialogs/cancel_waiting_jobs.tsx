/**
 * Dialog for cancelling waiting jobs. Some selected jobs may have run since the list was loaded, so the dialog first
 * counts how many are still waiting.
 */
import type { ReactNode } from 'react';
import { useQuery } from '../api/response_cache.js';
import type { Target } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { clearSelection, totalOf, type SelectionItem } from '../state/selected_jobs.js';
import { trackCancel } from '../state/action_progress.js';
import { cancelChecks } from '../ui_text/cancel_jobs.js';
import { selectedText } from '../ui_text/job_lists.js';
import { countText, numberOf, plural, singularOrPlural } from '../ui_text/numbers.js';
import { cancelWaiting, countWaiting } from '../api/bulk_actions.js';
import { Checks } from './consequences_checklist.js';
import { Confirm, type ReportProgress } from './generic_confirmation.js';
import { useFetchOnce } from './use_fetch_once.js';
import { DownloadJobs, useCountConfirmation } from './skip_dead_jobs.js';

export function CancelWaiting({ selection }: { selection: readonly SelectionItem[] }): ReactNode {
  const times = useTimes();
  const { data: counted, error } = useFetchOnce(selection, () => countWaiting(selection));
  const [{ target: name }] = selection as [SelectionItem];
  const hasOneTarget = selection.every((item) => item.target === name);
  const { data: target } = useQuery<Target>(hasOneTarget ? `targets/${encodeURIComponent(name)}` : undefined);
  const total = counted ?? totalOf(selection);
  const [confirmed, countField] = useCountConfirmation(total);
  const jobs = plural(total, 'job');
  const onConfirm = async (reason: string | undefined, reportProgress: ReportProgress): Promise<void> => {
    const progress = (count: number): boolean => reportProgress(`Cancelled ${countText(count)}…`);
    const cancelled = await cancelWaiting({ selection, reason, progress });
    clearSelection();
    trackCancel(cancelled, name);
  };
  return (
    <Confirm
      danger
      ready={counted !== undefined && confirmed && numberOf(total) > 0}
      title={`Cancel ${jobs}?`}
      confirmLabel={`Cancel ${jobs}`}
      dismissLabel={singularOrPlural(total, 'Keep job', 'Keep jobs')}
      onConfirm={onConfirm}
    >
      <p>{selectedText(selection, times, 'waiting')}</p>
      <Checks checks={cancelChecks(error ?? counted, target)} />
      <DownloadJobs selection={selection} of={total} status="PENDING" />
      {countField}
    </Confirm>
  );
}
