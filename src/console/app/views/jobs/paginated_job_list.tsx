/**
 * A paginated job list, newest first. While the list is in use (hovered, for example), new rows are deferred so that
 * the visible rows do not move.
 */
import type { ReactNode } from 'react';
import { type RefetchOptions, useSuspenseQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { Count, Job, List, Status } from '../../../../admin/contract/index.js';
import { useStableList } from '../../components/deferred_list_updates.js';
import { ShowMore } from '../../components/pagination.js';
import { LoadingOrError } from '../../components/basic_components.js';
import { jobsLink, type JobsFilter } from '../../state/view_urls.js';
import { rememberList } from '../../state/previous_next_job.js';

const PAGE_SIZE = 50;

export const totalOf = ({ total, total_at_least }: List<unknown>): Count => ({
  count: total,
  at_least: total_at_least,
});

interface JobListProps extends RefetchOptions {
  status: Status;
  filter: JobsFilter;
  /** If true, updates that would move rows are deferred. Pass true if jobs are selected. */
  frozen?: boolean;
  /** Renders the header above the list. */
  head(total: Count, seen_at: number): ReactNode;
  empty?: ReactNode;
  /** Renders one page of jobs. `seen_at` is the database time at which the list was read. */
  table(jobs: readonly Job[], seen_at: number): ReactNode;
}

export function JobList({ status, filter, frozen, head, empty, table, ...refetchOptions }: JobListProps): ReactNode {
  const { target, code, key, class: death, error: failure } = filter;
  const params = { status, target, code, key, class: death, error: failure };
  const path = withQuery('jobs', { ...params, limit: PAGE_SIZE });
  const { data, error, at, region, notice } = useStableList<List<Job>>(useSuspenseQuery(path, refetchOptions), {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: totalOf,
    frozen,
  });
  if (!data) return <LoadingOrError error={error} />;
  rememberList(data.data, jobsLink({ ...params, together: filter.together }));
  return (
    <>
      {head(totalOf(data), at)}
      {notice}
      <div ref={region}>
        {data.data.length === 0 ? empty : table(data.data, at)}
        <ShowMore<Job>
          path={path}
          cursor={data.next_cursor}
          text={data.data.length === 0 ? 'Search older jobs' : undefined}
        >
          {(jobs) => table(jobs, at)}
        </ShowMore>
      </div>
    </>
  );
}
