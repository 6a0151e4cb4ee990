/** A list of jobs, newest first: what is new waits while somebody works in it, and more comes page by page. */
import type { ReactNode } from 'react';
import { type Following, useNeeded } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { Count, Job, List, Status } from '../../../../admin/contract/index.js';
import { useHeld } from '../../components/held.js';
import { More } from '../../components/pages.js';
import { Failed } from '../../components/small.js';
import { jobsLink, type JobsFilter } from '../../state/links.js';
import { rememberList } from '../../state/neighbours.js';

const PAGE = 50;

export const totalOf = ({ total, total_at_least }: List<unknown>): Count => ({
  count: total,
  at_least: total_at_least,
});

interface JobListProps extends Following {
  status: Status;
  filter: JobsFilter;
  /** Something of it is selected. */
  frozen?: boolean;
  /** What stands above it, made from its count. */
  head(total: Count, seen_at: number): ReactNode;
  empty?: ReactNode;
  /** `seen_at`: time of the database when they were read. */
  table(jobs: readonly Job[], seen_at: number): ReactNode;
}

export function JobList({ status, filter, frozen, head, empty, table, ...following }: JobListProps): ReactNode {
  const { target, code, key, class: death, error: failure } = filter;
  const only = { status, target, code, key, class: death, error: failure };
  const path = query('jobs', { ...only, limit: PAGE });
  const { data, error, at, region, line } = useHeld<List<Job>>(useNeeded(path, following), {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: totalOf,
    frozen,
  });
  if (!data) return <Failed error={error} />;
  rememberList(data.data, jobsLink({ ...only, together: filter.together }));
  return (
    <>
      {head(totalOf(data), at)}
      {line}
      <div ref={region}>
        {data.data.length === 0 ? empty : table(data.data, at)}
        <More<Job> path={path} cursor={data.next_cursor} text={data.data.length === 0 ? 'Look further' : undefined}>
          {(jobs) => table(jobs, at)}
        </More>
      </div>
    </>
  );
}
