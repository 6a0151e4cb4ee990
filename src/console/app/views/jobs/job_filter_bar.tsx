/** The filter bar of the Jobs page. */
import type { ReactNode } from 'react';
import { getOrFetch } from '../../api/response_cache.js';
import type { Overview, Stats } from '../../../../admin/contract/index.js';
import { Filters } from '../../components/filter_bar.js';
import { navigate, requestedRoute, useFilters } from '../../state/router.js';
import { jobsLink, type JobsFilter } from '../../state/view_urls.js';
import { parseFilterInput } from '../../ui_text/search.js';

const CHIPS = ['target', 'code', 'key', 'class', 'error'] as const;

export function JobsFilters({ filter, stats }: { filter: JobsFilter; stats?: Stats }): ReactNode {
  const filters = useFilters();
  const applyFilter = async (text: string): Promise<void> => {
    // The target names are needed to decide whether the input is a target or an ordering key. If the job statistics
    // have not loaded yet, take the names from the overview.
    const { targets = [] } = stats ?? (await getOrFetch<Overview>('overview')) ?? {};
    const { path, params } = requestedRoute();
    if (path.join() !== 'jobs') return; // the user has navigated away
    const names = targets.map(({ name }) => name);
    navigate(jobsLink({ status: 'DEAD', ...params, ...parseFilterInput(text, names) }));
  };
  const chips = CHIPS.map((name) => ({
    name,
    value: filter[name],
    without: jobsLink({ ...filters, [name]: undefined }),
  }));
  const hasGroups = filter.status === 'DEAD' && !(filter.key || filter.code || filter.class || filter.error);
  const isGrouped = filter.together !== 'no';
  return (
    <Filters
      chips={chips}
      placeholder="Filter by target or key"
      suggestions={stats?.targets.map(({ name }) => name) ?? []}
      applyFilter={applyFilter}
    >
      {hasGroups && (
        <label className="switch">
          <input
            type="checkbox"
            role="switch"
            checked={isGrouped}
            onChange={() => navigate(jobsLink({ ...filters, together: isGrouped ? 'no' : undefined }))}
          />
          Group by error
        </label>
      )}
    </Filters>
  );
}
