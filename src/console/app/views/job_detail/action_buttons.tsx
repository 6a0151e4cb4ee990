/** Action buttons on the job detail page. The job's status determines which are shown. */
import type { ReactNode } from 'react';
import type { JobDetail } from '../../../../admin/contract/index.js';
import { DeadJobActions } from '../../components/dead_job_actions.js';
import { ActionButton, CopyButton } from '../../components/basic_components.js';
import { settings } from '../../settings_from_server.js';
import { openDialog } from '../../state/active_dialog.js';
import { toSelectionItem } from '../../state/selected_jobs.js';
import { jobName } from '../../ui_text/job_detail.js';

export function Actions({ job, seen_at }: { job: JobDetail; seen_at: number }): ReactNode {
  const { status, cancel_requested } = job;
  return (
    <div className="actions">
      {status === 'DEAD' && (
        <DeadJobActions selection={[toSelectionItem(job, jobName(job, settings.names), seen_at)]} />
      )}
      {status === 'PENDING' && (
        <ActionButton onClick={() => openDialog({ kind: 'run_now', job })}>Run now…</ActionButton>
      )}
      {(status === 'PENDING' || status === 'RUNNING') && !cancel_requested && (
        <ActionButton minRole="admin" onClick={() => openDialog({ kind: 'cancel', job })}>
          Cancel…
        </ActionButton>
      )}
      <CopyButton className="button quiet" text={() => location.href}>
        Copy link
      </CopyButton>
    </div>
  );
}
