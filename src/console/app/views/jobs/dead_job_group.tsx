/** Shows a group of dead jobs that have the same error. Says whether they may have been delivered, and what to do. */
import { useState, type ReactNode } from 'react';
import { useQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { DeadGroup, Job, List } from '../../../../admin/contract/index.js';
import { useHasRole } from '../../api/session.js';
import { useStableList } from '../../components/deferred_list_updates.js';
import { Icon } from '../../components/icon.js';
import { ShowMore } from '../../components/pagination.js';
import { KeyLink } from '../../components/table.js';
import { Timestamp } from '../../components/basic_components.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobsLink } from '../../state/view_urls.js';
import { useExpandedState } from '../../state/expanded_sections.js';
import { rememberList } from '../../state/previous_next_job.js';
import { useSelection, type SelectionItem } from '../../state/selected_jobs.js';
import { explainFailure, groupName } from '../../ui_text/job_lists.js';
import { countText, isOne } from '../../ui_text/numbers.js';
import { totalOf } from './paginated_job_list.js';
import { SelectionCheckbox, JobCheckbox } from './selection_checkbox.js';

const PAGE_SIZE = 40;
const WIDE = '(min-width: 861px)';

export function Group({ group, seen_at, first }: { group: DeadGroup; seen_at: number; first: boolean }): ReactNode {
  const { target, code, class: death, error, count } = group;
  // The server's error filter accepts the message of any job in a group, and then matches the whole group. So the
  // displayed message can also serve as the filter.
  const errorText = group.last_error ?? error;
  const times = useTimes();
  const [members, setMembers] = useState<readonly string[]>([]);
  const { delivery, advice } = explainFailure(death, count);
  const id = [target, code, death, error].join('\n');
  const [open, setOpen] = useExpandedState(id, () => first && matchMedia(WIDE).matches);
  const canSelectGroup = useHasRole('admin');
  const selected = useSelection().some((item) => item.id === id);
  const item: SelectionItem = {
    id,
    ...count,
    name: groupName(group),
    target,
    death,
    filter: { target, code, class: death, error: errorText },
    seen_at,
  };
  return (
    <li>
      <div className="group">
        {canSelectGroup && <SelectionCheckbox item={item} covered={(each) => members.includes(each)} />}
        <b className="group-count">{countText(count)}</b>
        <div>
          <h2 className="error">{errorText}</h2>
          <p>
            <a href={jobsLink({ status: 'DEAD', target })}>{target}</a> <b>{delivery}</b> {advice}{' '}
            <RunbookLink about="dead_jobs" of={target} />
          </p>
        </div>
        <p className="group-time">
          <Timestamp at={group.last} />
          {group.first !== group.last && <small>first seen {times.date(group.first)}</small>}
        </p>
      </div>
      <details open={open} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <Icon name="more" />
          {isOne(count) ? '1 job' : `${countText(count)} jobs`}
        </summary>
        {open && <Members group={group} seen_at={seen_at} selected={selected} onMembers={setMembers} />}
      </details>
    </li>
  );
}

interface MembersProps {
  group: DeadGroup;
  seen_at: number;
  selected: boolean;
  onMembers(ids: readonly string[]): void;
}

function Members({ group, seen_at, selected, onMembers }: MembersProps): ReactNode {
  const { target, code, class: death, error: kind, last_error: error = kind } = group;
  const path = withQuery('jobs', { status: 'DEAD', target, code, class: death, error, limit: PAGE_SIZE });
  const { data, region, notice } = useStableList<List<Job>>(useQuery(path, { topics: ['changes'] }), {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: totalOf,
  });
  if (!data) return <p className="muted">Loading…</p>;
  const list = (jobs: readonly Job[]): ReactNode => (
    <ol>
      {jobs.map((job) => (
        <Member key={job._id} job={job} seen_at={seen_at} inSelectedGroup={selected} />
      ))}
    </ol>
  );
  const remember = (): void => {
    rememberList(data.data, jobsLink({ status: 'DEAD', target }));
    onMembers(data.data.map(({ _id }) => _id));
  };
  return (
    <div ref={region} onFocusCapture={remember} onPointerDownCapture={remember}>
      {notice}
      {list(data.data)}
      <ShowMore<Job> path={path} cursor={data.next_cursor}>
        {list}
      </ShowMore>
    </div>
  );
}

function Member({ job, seen_at, inSelectedGroup }: { job: Job; seen_at: number; inSelectedGroup: boolean }): ReactNode {
  const at = job.closed_at ?? job.updated_at;
  return (
    <li>
      <JobCheckbox job={job} seen_at={seen_at} inSelectedGroup={inSelectedGroup} />
      <span>
        <KeyLink job={job} />
      </span>
      <Timestamp at={at} short />
    </li>
  );
}
