/** The Dead tab: dead jobs grouped by error or listed individually. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { Count, DeadGroup, Job, List } from '../../../../admin/contract/index.js';
import { useStableList } from '../../components/deferred_list_updates.js';
import { ShowMore } from '../../components/pagination.js';
import { KeyLink, Row, Table } from '../../components/table.js';
import { LoadingOrError, Timestamp } from '../../components/basic_components.js';
import { jobLink, jobsLink } from '../../state/view_urls.js';
import { useSelection } from '../../state/selected_jobs.js';
import { countRuns } from '../../ui_text/job_detail.js';
import { deadTitle } from '../../ui_text/job_lists.js';
import { sumOf } from '../../ui_text/numbers.js';
import { Group } from './dead_job_group.js';
import { JobList, totalOf } from './paginated_job_list.js';
import type { TabProps } from './tab_props.js';
import { JobCheckbox } from './selection_checkbox.js';

export function Dead(props: TabProps): ReactNode {
  const { together, key, code, class: death, error } = props.filter;
  return together === 'no' || key || code || death || error ? <Ungrouped {...props} /> : <Groups {...props} />;
}

function Groups({ filter: { target }, head }: TabProps): ReactNode {
  const path = withQuery('jobs/dead/groups', { target });
  const result = useSuspenseQuery<List<DeadGroup>>(path, { topics: ['dead', 'changes'], every_ms: 15_000 });
  const frozen = useSelection().length > 0;
  const { data, error, at, region, notice } = useStableList(result, {
    path,
    rows: ({ data }) => data.map((group) => groupId(group)),
    total: countJobs,
    frozen,
  });
  if (!data) return <LoadingOrError error={error} />;
  const groups = data.data;
  return (
    <>
      {head(deadTitle(countJobs(data), totalOf(data), { target }))}
      {notice}
      <div ref={region}>
        {groups.length === 0 && <NoneDead filtered={target !== undefined} />}
        <ul className="groups">
          {groups.map((group, i) => (
            <Group key={groupId(group)} group={group} seen_at={at} first={i === 0} />
          ))}
        </ul>
        <ShowMore<DeadGroup> path={path} cursor={data.next_cursor}>
          {(more) => (
            <ul className="groups">
              {more.map((group) => (
                <Group key={groupId(group)} group={group} seen_at={at} first={false} />
              ))}
            </ul>
          )}
        </ShowMore>
      </div>
    </>
  );
}

/** Counts the jobs in the first page of groups. The result is a lower bound if there are more pages. */
function countJobs({ data, next_cursor }: List<DeadGroup>): Count {
  const { count, at_least } = sumOf(data.map((group) => group.count));
  return { count, at_least: at_least || next_cursor !== undefined };
}

const groupId = ({ target, code, class: death, error }: DeadGroup): string => [target, code, death, error].join('\n');

function Ungrouped({ filter, head }: TabProps): ReactNode {
  const frozen = useSelection().length > 0;
  return (
    <JobList
      status="DEAD"
      filter={filter}
      frozen={frozen}
      topics={['dead', 'changes']}
      every_ms={15_000}
      head={(total) => head(deadTitle(total, undefined, filter))}
      empty={<NoneDead filtered={['target', 'code', 'key', 'class', 'error'].some((name) => name in filter)} />}
      table={(jobs, seen_at) => (
        <Table
          name="jobs"
          heads={[<span className="sr-only">Select</span>, 'Key', 'Target', 'Last error', 'Runs', 'Dead since']}
        >
          {jobs.map((job) => (
            <DeadRow key={job._id} job={job} seen_at={seen_at} />
          ))}
        </Table>
      )}
    />
  );
}

const DeadRow = ({ job, seen_at }: { job: Job; seen_at: number }): ReactNode => (
  <Row
    href={jobLink(job._id)}
    cells={[
      <JobCheckbox job={job} seen_at={seen_at} />,
      <KeyLink job={job} />,
      job.target,
      <span className="error">{job.last_error ?? job.death?.error}</span>,
      countRuns(job),
      <Timestamp at={job.closed_at ?? job.updated_at} />,
    ]}
  />
);

const NoneDead = ({ filtered }: { filtered: boolean }): ReactNode => (
  <p className="hint">
    Jobs that fail permanently are listed here until they are retried or skipped.{' '}
    {filtered && <a href={jobsLink()}>Show all dead jobs</a>}
  </p>
);
