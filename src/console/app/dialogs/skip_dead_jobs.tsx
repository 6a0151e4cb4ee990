/** Dialog for skipping (deleting) dead jobs. The user must type the number of jobs to confirm. */
import { useState, type ReactNode } from 'react';
import { ApiError, getJson } from '../api/client.js';
import type { Count, Status } from '../../../admin/contract/index.js';
import { useTimes } from '../state/use_time_formatter.js';
import { clearSelection, totalOf, type SelectionItem } from '../state/selected_jobs.js';
import { showNotice } from '../state/action_progress.js';
import { selectedText } from '../ui_text/job_lists.js';
import { countText, plural } from '../ui_text/numbers.js';
import { skipResultMessage } from '../ui_text/retry_jobs.js';
import { changeSelected, fetchNewestJobs } from '../api/bulk_actions.js';
import { Confirm, type ReportProgress } from './generic_confirmation.js';

export function SkipDialog({ selection }: { selection: readonly SelectionItem[] }): ReactNode {
  const times = useTimes();
  const total = totalOf(selection);
  const many = total.count > 1;
  const [confirmed, countField] = useCountConfirmation(total);
  const onConfirm = async (reason: string | undefined, reportProgress: ReportProgress): Promise<void> => {
    const progress = (count: number): boolean => reportProgress(`Skipped ${countText(count)}…`);
    const { count, missed, error } = await changeSelected('skip', { selection, reason, progress });
    clearSelection();
    showNotice(skipResultMessage(count, missed));
    if (error) throw error;
  };
  return (
    <Confirm
      danger
      ready={confirmed}
      title={many ? `Skip and delete ${plural(total, 'job')}?` : 'Skip and delete this job?'}
      confirmLabel={many ? `Skip ${plural(total, 'job')}` : 'Skip job'}
      dismissLabel={many ? 'Keep jobs' : 'Keep job'}
      onConfirm={onConfirm}
    >
      <p>{selectedText(selection, times)}</p>
      <p>
        {many
          ? 'Skipping deletes these jobs permanently. They cannot be retried afterwards.'
          : 'Skipping deletes this job permanently. It cannot be retried afterwards.'}
      </p>
      <DownloadJobs selection={selection} of={total} />
      {countField}
    </Confirm>
  );
}

/**
 * Makes the user type the job count to confirm a destructive action. The input is compared with the current count on
 * every render, so the user must confirm again if the count changes.
 */
export function useCountConfirmation({ count }: Count): [confirmed: boolean, field: ReactNode] {
  const [typed, setTyped] = useState('');
  const field = (
    <label className="field">
      <span>
        Type <b>{count}</b> to confirm
      </span>
      <input
        value={typed}
        onChange={({ target }) => setTyped(target.value)}
        data-first
        inputMode="numeric"
        autoComplete="off"
      />
    </label>
  );
  return [typed.replaceAll(/[^\d]/g, '') === String(count), field];
}

/**
 * Before the jobs are deleted, the user can download them with their payloads, to enqueue them again later. For each
 * selected group, the download contains only the newest jobs, up to this limit.
 */
const MAX_DOWNLOADED = 100;

interface DownloadJobsProps {
  selection: readonly SelectionItem[];
  of: Count;
  status?: Status;
}

export function DownloadJobs({ selection, of: { count }, status }: DownloadJobsProps): ReactNode {
  const subject = count === 1 ? 'the job' : count > MAX_DOWNLOADED ? `the newest ${MAX_DOWNLOADED}` : 'the jobs';
  const [statusText, setStatusText] = useState<string>();
  const save = async (): Promise<void> => {
    setStatusText('Loading…');
    try {
      const found = await Promise.all(selection.map((item) => fetchNewestJobs(item, MAX_DOWNLOADED, status)));
      const jobs: unknown[] = [];
      for (const { _id } of found.flat()) {
        const job = await getJson(`jobs/${_id}`).catch((error: unknown) => {
          // 404: the job has finished in the meantime
          if (!(error instanceof ApiError && error.status === 404)) throw error;
        });
        if (job !== undefined) jobs.push(job);
      }
      const link = document.createElement('a');
      link.href = URL.createObjectURL(new Blob([JSON.stringify(jobs, null, 2)], { type: 'application/json' }));
      link.download = 'removed-jobs.json';
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
      setStatusText(`Downloaded ${plural(jobs.length, 'job')}`);
    } catch {
      setStatusText('Download failed');
    }
  };
  return (
    <p>
      <button type="button" className="quiet" onClick={() => void save()}>
        <span role="status">{statusText ?? `Download ${subject} as JSON first`}</span>
      </button>
    </p>
  );
}
