/** The schedule list, with each schedule's recent results and upcoming runs. */
import type { ReactNode } from 'react';
import { useSuspenseQuery } from '../../api/response_cache.js';
import type { List, Schedule } from '../../../../admin/contract/index.js';
import { RunHistory } from '../../components/recent_schedule_runs.js';
import { Row, Table } from '../../components/table.js';
import { ActionButton, LoadingOrError, PageHead, Timestamp } from '../../components/basic_components.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { scheduleLink } from '../../state/view_urls.js';
import { openDialog } from '../../state/active_dialog.js';
import {
  lastRunSummary,
  scheduleTimes,
  schedulesLead,
  schedulesTitle,
  statusRun,
  type LastRunSummary,
} from '../../ui_text/schedules.js';
import { DAY, HOUR, msOf } from '../../ui_text/dates_and_durations.js';

/**
 * The timeline shows a tick mark for each upcoming run. If a schedule has this many runs in less than a day, one
 * continuous bar replaces the marks.
 */
const MAX_TICKS = 24;

/** Sort order: schedules with a problem, then running, idle and disabled schedules. */
const rank = (schedule: Schedule): number =>
  !schedule.enabled
    ? 3
    : schedule.orphaned || schedule.error || statusRun(schedule)?.result === 'failure'
      ? 0
      : schedule.running_since
        ? 1
        : 2;

export function Schedules(): ReactNode {
  const times = useTimes();
  const { data, error } = useSuspenseQuery<List<Schedule>>('schedules', { topics: ['changes'], every_ms: 5_000 });
  if (!data) return <LoadingOrError error={error} />;
  const schedules = data.data.toSorted((a, b) => rank(a) - rank(b) || a.code.localeCompare(b.code));
  return (
    <>
      <PageHead title={schedulesTitle(schedules, times)} lead={schedulesLead(schedules, times)} />
      {schedules.length === 0 ? (
        <p className="hint">
          A method with <code>@Schedule</code> appears here when a pod that declares it starts.
        </p>
      ) : (
        <>
          <Table name="schedules" heads={['Schedule', 'Recent runs', 'Last run', <HourAxis />, 'Next run', '']}>
            {schedules.map((schedule) => (
              <ScheduleRow key={schedule.code} schedule={schedule} />
            ))}
          </Table>
          <p className="legend">
            <LegendSymbol kind="success" /> succeeded <LegendSymbol kind="failure" /> failed{' '}
            <LegendSymbol kind="skipped" /> skipped <LegendSymbol kind="running" /> running
          </p>
        </>
      )}
    </>
  );
}

const LegendSymbol = ({ kind }: { kind: string }): ReactNode => (
  <span className="run-history" aria-hidden="true">
    <i className={kind} />
  </span>
);

const leftOffset = (at: number, now: number): string => `${(((at - now) / DAY) * 100).toFixed(2)}%`;

/** Time axis for the next 24 hours. */
function HourAxis(): ReactNode {
  const times = useTimes();
  const next = Math.ceil(times.now / HOUR) * HOUR;
  const ticks = Array.from({ length: 24 }, (_, i) => next + i * HOUR).filter(
    (at) => times.hour(at) % 6 === 0 && at - times.now < 0.96 * DAY && at - times.now > 0.03 * DAY,
  );
  return (
    <span className="day">
      {ticks.map((at) => (
        <i key={at} style={{ left: leftOffset(at, times.now) }}>
          {times.clock(at).slice(0, 2)}
        </i>
      ))}
      <span className="sr-only">Next 24 hours</span>
    </span>
  );
}

function UpcomingRuns({ slots }: { slots: readonly string[] }): ReactNode {
  const { now } = useTimes();
  if (slots.length >= MAX_TICKS && msOf(slots.at(-1)!) - msOf(slots[0]!) < 0.9 * DAY)
    return <span className="day often" />;
  return (
    <span className="day">
      {slots.map((slot) => (
        <i key={slot} style={{ left: leftOffset(Math.max(now, msOf(slot)), now) }} />
      ))}
    </span>
  );
}

const LastRun = ({ newest: { kind, word, text, note } }: { newest: LastRunSummary }): ReactNode => (
  <>
    {word && (kind === 'success' || kind === 'off' ? word : <b className={kind}>{word}</b>)} {text}
    {note && <small>{note}</small>}
  </>
);

function ScheduleRow({ schedule }: { schedule: Schedule }): ReactNode {
  const times = useTimes();
  const { code, enabled, runs, running_since, next_run_at, next_slots } = schedule;
  return (
    <Row
      kind={enabled ? undefined : 'off'}
      href={scheduleLink(code)}
      cells={[
        <>
          <a className="key" href={scheduleLink(code)}>
            {code}
          </a>{' '}
          <small title={schedule.cron_override ?? schedule.cron}>{scheduleTimes(schedule)}</small>
        </>,
        <RunHistory runs={runs} running={running_since !== undefined} />,
        <LastRun newest={lastRunSummary(schedule, times)} />,
        <UpcomingRuns slots={enabled ? next_slots : []} />,
        enabled && next_run_at ? <Timestamp at={next_run_at} /> : <small>never</small>,
        <ActionButton
          variant="quiet"
          onClick={() => openDialog({ kind: enabled ? 'schedule_run' : 'schedule_enable', schedule })}
        >
          {enabled ? 'Run now…' : 'Enable…'}
        </ActionButton>,
      ]}
    />
  );
}
