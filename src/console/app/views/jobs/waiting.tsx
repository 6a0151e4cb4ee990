/** Jobs that wait, each with its reason. Those of a target can be cancelled together. */
import type { ReactNode } from 'react';
import { useAnswer } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { Count, Job, WaitReasons } from '../../../../admin/contract/index.js';
import { useMay } from '../../api/session.js';
import { Icon } from '../../components/icon.js';
import { Reasons } from '../../components/reasons.js';
import { KeyLink, Row, Table } from '../../components/table.js';
import { useTimes } from '../../state/times.js';
import { jobLink, type JobsFilter } from '../../state/links.js';
import { useSelection, type Pick as Picked } from '../../state/selection.js';
import { waitingName, waitingTitle, whyItWaits } from '../../messages/jobs.js';
import { countText } from '../../messages/numbers.js';
import { msOf, span } from '../../messages/times.js';
import { JobList } from './job_list.js';
import type { TabProps } from './tab_props.js';
import { PickBox, PickJob } from './pick.js';

const EVERY_MS = 10_000;

export function Waiting({ filter, head }: TabProps): ReactNode {
  const { target, code, key } = filter;
  const picks = useSelection();
  const all = picks.some((pick) => pick.filter);
  // The server counts the reasons of all, or of one target.
  const path = code || key ? undefined : query('jobs/wait_reasons', { target });
  const { data } = useAnswer<WaitReasons>(path, { every_ms: EVERY_MS });
  const reasons = (path && data?.reasons) || {};
  return (
    <JobList
      status="PENDING"
      filter={filter}
      frozen={picks.length > 0}
      topics={['jobs', 'changes']}
      every_ms={EVERY_MS}
      head={(total, seen_at) => (
        <>
          {head(waitingTitle(total, reasons, filter))}
          <Reasons reasons={reasons} target={target} />
          <PickAll filter={filter} total={total} seen_at={seen_at} />
        </>
      )}
      empty={<p className="hint">Jobs run as soon as they come.</p>}
      table={(jobs, seen_at) => (
        <Table name="waiting" heads={['Key', 'Target', 'Why it waits', 'For']}>
          {jobs.map((job) => (
            <WaitingRow key={job._id} job={job} seen_at={seen_at} off={all} />
          ))}
        </Table>
      )}
    />
  );
}

interface PickAllProps {
  filter: JobsFilter;
  total: Count;
  seen_at: number;
}

/** The server cancels what waits for one target, never for all. */
function PickAll({ filter: { target, code, key }, total, seen_at }: PickAllProps): ReactNode {
  const may = useMay('admin');
  if (!may || !target || total.count < 2) return null;
  const name = waitingName({ target, code, key });
  const pick: Picked = { id: name, ...total, name, target, filter: { target, code, key }, seen_at };
  return (
    <div className="pick-all">
      <PickBox pick={pick} covered={() => true}>
        Select all {countText(total)}
      </PickBox>
    </div>
  );
}

function WaitingRow({ job, seen_at, off }: { job: Job; seen_at: number; off: boolean }): ReactNode {
  const times = useTimes();
  const { icon, text, advice } = whyItWaits(job, times);
  return (
    <Row
      href={jobLink(job._id)}
      cells={[
        <>
          <PickJob job={job} seen_at={seen_at} off={off} />
          <KeyLink job={job} />
        </>,
        job.target,
        <>
          <Icon name={icon} />
          {text}
          {advice && `: ${advice}`}
        </>,
        <time dateTime={job.created_at} title={`Enqueued ${times.date(job.created_at)}`}>
          {span(Math.max(0, times.now - msOf(job.created_at)))}
        </time>,
      ]}
    />
  );
}
