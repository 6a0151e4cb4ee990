/** Action buttons on the job detail page. The job's status determines which are shown. */
import type { ReactNode } from 'react';
import type { JobDetail } from '../../../../admin/contract/index.js';
import { Decide } from '../../components/decide.js';
import { Change, CopyButton } from '../../components/small.js';
import { settings } from '../../settings.js';
import { ask } from '../../state/question.js';
import { pickOf } from '../../state/selection.js';
import { jobName } from '../../messages/job.js';

export function Actions({ job, seen_at }: { job: JobDetail; seen_at: number }): ReactNode {
  const { status, cancel_requested } = job;
  return (
    <div className="actions">
      {status === 'DEAD' && <Decide selection={[pickOf(job, jobName(job, settings.names), seen_at)]} />}
      {status === 'PENDING' && <Change onClick={() => ask({ kind: 'run_now', job })}>Run now…</Change>}
      {(status === 'PENDING' || status === 'RUNNING') && !cancel_requested && (
        <Change minRole="admin" onClick={() => ask({ kind: 'cancel', job })}>
          Cancel…
        </Change>
      )}
      <CopyButton className="button quiet" text={() => location.href}>
        Copy link
      </CopyButton>
    </div>
  );
}
