/** The Done tab: completed jobs of the targets that retain them. */
import type { ReactNode } from 'react';
import type { Job } from '../../../../admin/contract/index.js';
import { Timestamp } from '../../components/basic_components.js';
import { KeyLink, Row, Table } from '../../components/table.js';
import { jobLink } from '../../state/view_urls.js';
import { doneTitle } from '../../ui_text/job_lists.js';
import { msOf, formatDuration } from '../../ui_text/dates_and_durations.js';
import { JobList } from './paginated_job_list.js';
import type { TabProps } from './tab_props.js';

export const Done = ({ filter, head }: TabProps): ReactNode => (
  <JobList
    status="DONE"
    filter={filter}
    topics={['jobs']}
    every_ms={10_000}
    head={(total) => (
      <>
        {head(doneTitle(total, filter))}
        <p className="hint">
          Completed jobs are deleted immediately unless their target retains them (<code>keep_done_ms</code>
          ).
        </p>
      </>
    )}
    table={(jobs) => (
      <Table name="done" heads={['Key', 'Target', 'Latency', 'Completed']}>
        {jobs.map((job) => (
          <DoneRow key={job._id} job={job} />
        ))}
      </Table>
    )}
  />
);

function DoneRow({ job }: { job: Job }): ReactNode {
  const at = job.closed_at ?? job.updated_at;
  const took = formatDuration(Math.max(0, msOf(at) - msOf(job.run_at)));
  return <Row href={jobLink(job._id)} cells={[<KeyLink job={job} />, job.target, took, <Timestamp at={at} />]} />;
}
