/** The Waiting tab: pending jobs with their wait reasons. The jobs of one target can be cancelled in bulk. */
import type { ReactNode } from 'react';
import { useQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { Count, Job, WaitReasons } from '../../../../admin/contract/index.js';
import { useHasRole } from '../../api/session.js';
import { Icon } from '../../components/icon.js';
import { WaitReasonTotals } from '../../components/wait_reasons.js';
import { KeyLink, Row, Table } from '../../components/table.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobLink, type JobsFilter } from '../../state/view_urls.js';
import { useSelection, type SelectionItem } from '../../state/selected_jobs.js';
import { waitingName, waitingTitle, explainWait } from '../../ui_text/job_lists.js';
import { countText } from '../../ui_text/numbers.js';
import { msOf, formatDuration } from '../../ui_text/dates_and_durations.js';
import { JobList } from './paginated_job_list.js';
import type { TabProps } from './tab_props.js';
import { SelectionCheckbox, JobCheckbox } from './selection_checkbox.js';

const POLL_MS = 10_000;

export function Waiting({ filter, head }: TabProps): ReactNode {
  const { target, code, key } = filter;
  const selection = useSelection();
  const allSelected = selection.some((item) => item.filter);
  // The server counts wait reasons overall or by target, but not by job type (`code`) or ordering key.
  const path = code || key ? undefined : withQuery('jobs/wait_reasons', { target });
  const { data } = useQuery<WaitReasons>(path, { every_ms: POLL_MS });
  const reasons = (path && data?.reasons) || {};
  return (
    <JobList
      status="PENDING"
      filter={filter}
      frozen={selection.length > 0}
      topics={['jobs', 'changes']}
      every_ms={POLL_MS}
      head={(total, seen_at) => (
        <>
          {head(waitingTitle(total, reasons, filter))}
          <WaitReasonTotals reasons={reasons} target={target} />
          <SelectAll filter={filter} total={total} seen_at={seen_at} />
        </>
      )}
      empty={<p className="hint">Jobs run as soon as they are due.</p>}
      table={(jobs, seen_at) => (
        <Table name="waiting" heads={['Key', 'Target', 'Reason', 'Age']}>
          {jobs.map((job) => (
            <WaitingRow key={job._id} job={job} seen_at={seen_at} inSelectedGroup={allSelected} />
          ))}
        </Table>
      )}
    />
  );
}

interface SelectAllProps {
  filter: JobsFilter;
  total: Count;
  seen_at: number;
}

/**
 * The "Select all" checkbox. It appears only if the list is filtered by target, because the server cannot cancel the
 * jobs of all targets at once.
 */
function SelectAll({ filter: { target, code, key }, total, seen_at }: SelectAllProps): ReactNode {
  const allowed = useHasRole('admin');
  if (!allowed || !target || total.count < 2) return null;
  const name = waitingName({ target, code, key });
  const item: SelectionItem = { id: name, ...total, name, target, filter: { target, code, key }, seen_at };
  return (
    <div className="select-all">
      <SelectionCheckbox item={item} covered={() => true}>
        Select all {countText(total)}
      </SelectionCheckbox>
    </div>
  );
}

function WaitingRow({
  job,
  seen_at,
  inSelectedGroup,
}: {
  job: Job;
  seen_at: number;
  inSelectedGroup: boolean;
}): ReactNode {
  const times = useTimes();
  const { icon, text, advice } = explainWait(job, times);
  return (
    <Row
      href={jobLink(job._id)}
      cells={[
        <>
          <JobCheckbox job={job} seen_at={seen_at} inSelectedGroup={inSelectedGroup} />
          <KeyLink job={job} />
        </>,
        job.target,
        <>
          <Icon name={icon} />
          {text}
          {advice && `: ${advice}`}
        </>,
        <time dateTime={job.created_at} title={`Enqueued ${times.date(job.created_at)}`}>
          {formatDuration(Math.max(0, times.now - msOf(job.created_at)))}
        </time>,
      ]}
    />
  );
}
