/** Dead jobs that died of the same: what it means for the receiver, and what to do about it. */
import { useState, type ReactNode } from 'react';
import { useAnswer } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { DeadGroup, Job, List } from '../../../../admin/contract/index.js';
import { useMay } from '../../api/session.js';
import { useHeld } from '../../components/held.js';
import { Icon } from '../../components/icon.js';
import { More } from '../../components/pages.js';
import { KeyLink } from '../../components/table.js';
import { When } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { useTimes } from '../../state/times.js';
import { jobsLink } from '../../state/links.js';
import { useKept } from '../../state/kept.js';
import { rememberList } from '../../state/neighbours.js';
import { useSelection, type Pick as Picked } from '../../state/selection.js';
import { fateOf, groupName } from '../../messages/jobs.js';
import { countText, isOne } from '../../messages/numbers.js';
import { totalOf } from './job_list.js';
import { PickBox, PickJob } from './pick.js';

const PAGE = 40;
const WIDE = '(min-width: 861px)';

export function Group({ group, seen_at, first }: { group: DeadGroup; seen_at: number; first: boolean }): ReactNode {
  const { target, code, class: death, error, count } = group;
  const said = group.last_error ?? error; // the server takes any text of the group, and people read this one
  const times = useTimes();
  const [members, setMembers] = useState<readonly string[]>([]);
  const { arrived, advice } = fateOf(death, count);
  const id = [target, code, death, error].join('\n');
  const [open, setOpen] = useKept(id, () => first && matchMedia(WIDE).matches);
  const mayAll = useMay('admin');
  const selected = useSelection().some((pick) => pick.id === id);
  const pick: Picked = {
    id,
    ...count,
    name: groupName(group),
    target,
    death,
    filter: { target, code, class: death, error: said },
    seen_at,
  };
  return (
    <li>
      <div className="group">
        {mayAll && <PickBox pick={pick} covered={(each) => members.includes(each)} />}
        <b className="group-count">{countText(count)}</b>
        <div>
          <h2 className="error">{said}</h2>
          <p>
            <a href={jobsLink({ status: 'DEAD', target })}>{target}</a> <b>{arrived}</b> {advice}{' '}
            <WhatToDo about="dead_jobs" of={target} />
          </p>
        </div>
        <p className="group-time">
          <When at={group.last} />
          {group.first !== group.last && <small>first {times.date(group.first)}</small>}
        </p>
      </div>
      <details open={open} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <Icon name="more" />
          {isOne(count) ? 'The job' : `The ${countText(count)} jobs`}
        </summary>
        {open && <Members group={group} seen_at={seen_at} selected={selected} tell={setMembers} />}
      </details>
    </li>
  );
}

interface MembersProps {
  group: DeadGroup;
  seen_at: number;
  selected: boolean;
  tell(ids: readonly string[]): void;
}

function Members({ group, seen_at, selected, tell }: MembersProps): ReactNode {
  const { target, code, class: death, error: kind, last_error: error = kind } = group;
  const path = query('jobs', { status: 'DEAD', target, code, class: death, error, limit: PAGE });
  const { data, region, line } = useHeld<List<Job>>(useAnswer(path, { topics: ['changes'] }), {
    path,
    rows: (list) => list.data.map(({ _id }) => _id),
    total: totalOf,
  });
  if (!data) return <p className="soft">Reading…</p>;
  const list = (jobs: readonly Job[]): ReactNode => (
    <ol>
      {jobs.map((job) => (
        <Member key={job._id} job={job} seen_at={seen_at} off={selected} />
      ))}
    </ol>
  );
  const remember = (): void => {
    rememberList(data.data, jobsLink({ status: 'DEAD', target }));
    tell(data.data.map(({ _id }) => _id));
  };
  return (
    <div ref={region} onFocusCapture={remember} onPointerDownCapture={remember}>
      {line}
      {list(data.data)}
      <More<Job> path={path} cursor={data.next_cursor}>
        {list}
      </More>
    </div>
  );
}

function Member({ job, seen_at, off }: { job: Job; seen_at: number; off: boolean }): ReactNode {
  const at = job.closed_at ?? job.updated_at;
  return (
    <li>
      <PickJob job={job} seen_at={seen_at} off={off} />
      <span>
        <KeyLink job={job} />
      </span>
      <When at={at} short />
    </li>
  );
}
