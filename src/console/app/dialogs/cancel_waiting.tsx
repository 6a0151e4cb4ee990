/** Dialog for cancelling waiting jobs. It counts them again, because some may have run since the list was loaded. */
import type { ReactNode } from 'react';
import { useQuery } from '../api/answers.js';
import type { Target } from '../../../admin/contract/index.js';
import { useTimes } from '../state/times.js';
import { clearSelection, totalOf, type SelectionItem } from '../state/selection.js';
import { trackCancel } from '../state/watch.js';
import { cancelChecks } from '../messages/cancel.js';
import { selectedText } from '../messages/jobs.js';
import { countText, numberOf, plural, singularOrPlural } from '../messages/numbers.js';
import { cancelWaiting, countWaiting } from '../api/bulk.js';
import { Checks } from './checks.js';
import { Confirm, type ReportProgress } from './confirm.js';
import { useFetchOnce } from './once.js';
import { DownloadJobs, useCountConfirmation } from './remove.js';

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
