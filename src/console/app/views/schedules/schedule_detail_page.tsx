/** The schedule detail page: recent runs, upcoming runs and actions. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import type { Schedule, SlotRun } from '../../../../admin/contract/index.js';
import { ActionButton, LoadingOrError, EmptyState, PageHead } from '../../components/basic_components.js';
import { Row, Table } from '../../components/table.js';
import { RunbookLink } from '../../components/runbook_link.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobsLink } from '../../state/view_urls.js';
import { openDialog } from '../../state/active_dialog.js';
import { cronText } from '../../ui_text/describe_cron.js';
import {
  hasSeconds,
  runMessage,
  scheduleLead,
  scheduleTimes,
  scheduleTitle,
  statusRun,
} from '../../ui_text/schedules.js';
import { formatDuration } from '../../ui_text/dates_and_durations.js';

const MAX_NEXT_RUNS = 8;

export function ScheduleView({ code }: { code: string }): ReactNode {
  const times = useTimes();
  const path = `schedules/${encodeURIComponent(code)}`;
  const { data: schedule, error } = useSuspenseQuery<Schedule>(path, { topics: ['changes'], every_ms: 5_000 });
  if (error?.status === 404) {
    return (
      <EmptyState title="Schedule not found.">
        <a href="#/schedules">All schedules</a>
      </EmptyState>
    );
  }
  if (!schedule) return <LoadingOrError error={error} />;
  const { enabled, cron_override, cron, timezone, runs, next_slots } = schedule;
  const isDynamic = schedule.name !== undefined;
  const hasIssue = schedule.orphaned || statusRun(schedule)?.result === 'failure' || schedule.error !== undefined;
  const lead = (
    <>
      {scheduleLead(schedule, times)} {enabled && hasIssue && <RunbookLink about="schedule_failed" of={code} />}
    </>
  );
  const seconds = hasSeconds(schedule);
  return (
    <>
      <nav className="crumbs" aria-label="List">
        <a href="#/schedules">All schedules</a>
      </nav>
      <PageHead title={scheduleTitle(schedule, times)} lead={lead}>
        <div className="actions">
          {enabled && !schedule.orphaned && (
            <ActionButton
              variant={hasIssue ? 'main' : ''}
              onClick={() => openDialog({ kind: 'schedule_run', schedule })}
            >
              Run now…
            </ActionButton>
          )}
          <ActionButton minRole="admin" onClick={() => openDialog({ kind: 'schedule_override', schedule })}>
            Override cron…
          </ActionButton>
          <ActionButton
            variant={enabled ? 'quiet' : 'main'}
            onClick={() => openDialog({ kind: enabled ? 'schedule_disable' : 'schedule_enable', schedule })}
          >
            {enabled ? 'Disable…' : 'Enable…'}
          </ActionButton>
        </div>
      </PageHead>
      <div className="split schedule">
        <section>
          <h2>{isDynamic ? 'Skipped runs' : 'Recent runs'}</h2>
          {runs.length === 0 ? (
            <p className="muted">{isDynamic ? 'None.' : 'None yet.'}</p>
          ) : (
            <Runs runs={runs} seconds={seconds} />
          )}
          {isDynamic && (
            <a href={jobsLink({ status: 'PENDING', target: schedule.target })}>Jobs in {schedule.target}</a>
          )}
          {runs.some(({ result }) => result === 'failure') && (
            <a href={jobsLink({ status: 'DEAD', target: `schedule:${code}` })}>Dead runs</a>
          )}
        </section>
        <section className="details">
          <h2>Timing</h2>
          <dl>
            <div>
              <dt>{cron_override ? 'Override' : 'Runs'}</dt>
              <dd>{scheduleTimes(schedule)}</dd>
            </div>
            {cron_override && (
              <div>
                <dt>Default</dt>
                <dd>{cronText(cron)}</dd>
              </div>
            )}
            <div>
              <dt>Time zone</dt>
              <dd>{schedule.override_timezone ?? timezone}</dd>
            </div>
          </dl>
          <h2>Next runs</h2>
          <ul className="slots">
            {next_slots.slice(0, MAX_NEXT_RUNS).map((slot) => (
              <li key={slot}>{times.date(slot, seconds)}</li>
            ))}
            {next_slots.length === 0 && (
              <li className="muted">{enabled && schedule.next_run_at ? times.date(schedule.next_run_at) : 'never'}</li>
            )}
          </ul>
        </section>
      </div>
    </>
  );
}

const RESULTS = { failure: 'Failed', skipped: 'Skipped' } as const;
const KINDS = { failure: 'bad', skipped: 'skipped' } as const;

function Runs({ runs, seconds }: { runs: readonly SlotRun[]; seconds: boolean }): ReactNode {
  const times = useTimes();
  return (
    <Table name="slots" heads={['Due', 'Result', 'Duration', 'Details']}>
      {runs.toReversed().map((run) => (
        <Row
          key={`${run.slot} ${run.run_now}`}
          cells={[
            <>
              {times.date(run.slot, seconds)} {run.run_now && <small>manual</small>}
            </>,
            run.result === 'success' ? 'Succeeded' : <b className={KINDS[run.result]}>{RESULTS[run.result]}</b>,
            run.ms !== undefined && formatDuration(run.ms),
            run.error ? <span className="error">{run.error}</span> : runMessage(run),
          ]}
        />
      ))}
    </Table>
  );
}
