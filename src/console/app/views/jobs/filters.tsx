/** What the list of jobs is narrowed by. */
import type { ReactNode } from 'react';
import { answerOf } from '../../api/answers.js';
import type { Overview, Stats } from '../../../../admin/contract/index.js';
import { Filters } from '../../components/filters.js';
import { go, goal, useFilters } from '../../state/address.js';
import { jobsLink, type JobsFilter } from '../../state/links.js';
import { narrowBy } from '../../messages/find.js';

const CHIPS = ['target', 'code', 'key', 'class', 'error'] as const;

export function JobsFilters({ filter, stats }: { filter: JobsFilter; stats?: Stats }): ReactNode {
  const wanted = useFilters();
  const narrow = async (text: string): Promise<void> => {
    // The counts may take long, and without names each target would be taken for a key.
    const { targets = [] } = stats ?? (await answerOf<Overview>('overview')) ?? {};
    const { path, params } = goal();
    if (path.join() !== 'jobs') return; // somebody has gone elsewhere meanwhile
    const names = targets.map(({ name }) => name);
    go(jobsLink({ status: 'DEAD', ...params, ...narrowBy(text, names) }));
  };
  const chips = CHIPS.map((name) => ({
    name,
    value: filter[name],
    without: jobsLink({ ...wanted, [name]: undefined }),
  }));
  const hasGroups = filter.status === 'DEAD' && !(filter.key || filter.code || filter.class || filter.error);
  const together = filter.together !== 'no';
  return (
    <Filters
      chips={chips}
      placeholder="Narrow by target or key"
      known={stats?.targets.map(({ name }) => name) ?? []}
      narrow={narrow}
    >
      {hasGroups && (
        <label className="switch">
          <input
            type="checkbox"
            role="switch"
            checked={together}
            onChange={() => go(jobsLink({ ...wanted, together: together ? 'no' : undefined }))}
          />
          Equal errors together
        </label>
      )}
    </Filters>
  );
}
