/** The Running tab: running jobs with their progress, longest-running first. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { List, RunningJob } from '../../../../admin/contract/index.js';
import { KeyLink, Row, Table } from '../../components/table.js';
import { ActionButton, LoadingOrError, Timestamp } from '../../components/basic_components.js';
import { jobLink } from '../../state/view_urls.js';
import { openDialog } from '../../state/active_dialog.js';
import { countText, exactly } from '../../ui_text/numbers.js';
import { podName } from '../../ui_text/pods.js';
import { runningTitle } from '../../ui_text/job_lists.js';
import { totalOf } from './paginated_job_list.js';
import type { TabProps } from './tab_props.js';

export function Running({ filter, head }: TabProps): ReactNode {
  const { target, code, key } = filter;
  // The API route filters only by target. To filter by job type (`code`) or ordering key, fetch as many jobs as the
  // route allows and filter them in the browser.
  const path = withQuery('jobs/running', { target, ...((code || key) && { limit: 1_000 }) });
  const { data, error } = useSuspenseQuery<List<RunningJob>>(path, { topics: ['jobs', 'changes'], every_ms: 3_000 });
  if (!data) return <LoadingOrError error={error} />;
  const matches = (job: RunningJob): boolean => (!code || job.code === code) && (!key || job.key === key);
  const jobs = data.data.filter(matches);
  const all = jobs.length === data.data.length;
  const table = (
    <Table name="running" heads={['Key', 'Target', 'Progress', 'Pod', 'Started', '']}>
      {jobs.map((job) => (
        <Row
          key={job._id}
          href={jobLink(job._id)}
          cells={[
            <KeyLink job={job} />,
            job.target,
            <Progress job={job} />,
            job.pod === null ? <small>pod lost</small> : <code>{podName(job.pod)}</code>,
            <Timestamp at={job.since} />,
            job.lane === 'long' && !job.cancel_requested && (
              <ActionButton minRole="admin" variant="quiet" onClick={() => openDialog({ kind: 'cancel', job })}>
                Cancel…
              </ActionButton>
            ),
          ]}
        />
      ))}
    </Table>
  );
  return (
    <>
      {head(runningTitle(all ? totalOf(data) : exactly(jobs.length), filter))}
      {jobs.length === 0 ? (
        <p className="hint">Short jobs usually finish before they appear here. The overview shows their counts.</p>
      ) : (
        table
      )}
      {data.total > data.data.length && (
        <p className="muted">
          Showing the longest-running jobs. {countText(data.total - data.data.length)} more not shown.
        </p>
      )}
    </>
  );
}

function Progress({ job: { lane, progress, cancel_requested } }: { job: RunningJob }): ReactNode {
  if (cancel_requested) return <small>cancel requested by {cancel_requested.actor}</small>;
  if (!progress) return <small>{lane === 'fast' ? 'in flight' : 'no progress reported'}</small>;
  const percent = Math.floor(progress.percent);
  return (
    <>
      <progress max={100} value={percent} aria-label="Progress" /> {percent}% <small>{progress.note}</small>
    </>
  );
}
