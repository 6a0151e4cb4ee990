/** The Jobs page, with one tab per job status. */
import type { ReactNode } from 'react';
import { useQuery } from '../../api/response_cache.js';
import { STATUSES, type Stats, type Status } from '../../../../admin/contract/index.js';
import { PageHead } from '../../components/basic_components.js';
import { SelectionBar } from '../../components/selection_bar.js';
import { useVisibleRoute, useFilters } from '../../state/router.js';
import { jobsLink, type JobsFilter } from '../../state/view_urls.js';
import { countText } from '../../ui_text/numbers.js';
import { Dead } from './dead_tab.js';
import { Done } from './done_tab.js';
import { JobsFilters } from './job_filter_bar.js';
import { Running } from './running_tab.js';
import { Waiting } from './waiting_tab.js';

const NAMES: Readonly<Record<Status, string>> = { DEAD: 'Dead', PENDING: 'Waiting', RUNNING: 'Running', DONE: 'Done' };
const VIEWS = { DEAD: Dead, PENDING: Waiting, RUNNING: Running, DONE: Done } as const;

export function Jobs(): ReactNode {
  const { params } = useVisibleRoute();
  const filters = useFilters();
  const status = STATUSES.find((each) => each === params['status']) ?? 'DEAD';
  const filter: JobsFilter = { ...params, status };
  const { data: stats } = useQuery<Stats>('jobs/stats', { topics: ['jobs', 'dead'], every_ms: 10_000 });
  const hasCounts = !filter.key && !filter.code; // the server has no counts by ordering key or job type
  const List = VIEWS[status];
  const head = (title: string): ReactNode => (
    <>
      <PageHead title={title}>
        <nav className="tabs" aria-label="State">
          {STATUSES.map((each) => (
            <a
              key={each}
              href={jobsLink({ ...filters, status: each, class: undefined, error: undefined })}
              aria-current={each === status ? 'page' : undefined}
            >
              {NAMES[each]} {stats && hasCounts && <b>{countText(countOf(stats, each, filter))}</b>}
            </a>
          ))}
        </nav>
      </PageHead>
      <JobsFilters filter={filter} stats={stats} />
    </>
  );
  return (
    <>
      <List key={status} filter={filter} head={head} />
      <SelectionBar status={status} />
    </>
  );
}

/** Returns the job count for a status tab. If the list is filtered by target, only that target's jobs are counted. */
function countOf({ statuses, targets }: Stats, status: Status, { target }: JobsFilter): Stats['statuses'][Status] {
  if (!target) return statuses[status];
  return targets.find(({ name }) => name === target)?.counts[status] ?? { count: 0, at_least: false };
}
