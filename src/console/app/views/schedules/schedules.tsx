/** Did last night's runs go well, and when is the next? */
import type { ReactNode } from 'react';
import { useNeeded } from '../../api/answers.js';
import type { List, Schedule } from '../../../../admin/contract/index.js';
import { Squares } from '../../components/squares.js';
import { Row, Table } from '../../components/table.js';
import { Change, Failed, PageHead, When } from '../../components/small.js';
import { useTimes } from '../../state/times.js';
import { scheduleLink } from '../../state/links.js';
import { ask } from '../../state/question.js';
import {
  newestRun,
  scheduleTimes,
  schedulesLead,
  schedulesTitle,
  tellingRun,
  type Newest,
} from '../../messages/schedules.js';
import { DAY, HOUR, msOf } from '../../messages/times.js';

/** More than these in a day would be a grey bar anyway. */
const OFTEN = 24;

/** Trouble first, what is off last; in between by the next run. */
const rank = (schedule: Schedule): number =>
  !schedule.enabled
    ? 3
    : schedule.orphaned || schedule.error || tellingRun(schedule)?.result === 'failure'
      ? 0
      : schedule.running_since
        ? 1
        : 2;

export function Schedules(): ReactNode {
  const times = useTimes();
  const { data, error } = useNeeded<List<Schedule>>('schedules', { topics: ['changes'], every_ms: 5_000 });
  if (!data) return <Failed error={error} />;
  const schedules = data.data.toSorted((a, b) => rank(a) - rank(b) || a.code.localeCompare(b.code));
  return (
    <>
      <PageHead title={schedulesTitle(schedules, times)} lead={schedulesLead(schedules, times)} />
      {schedules.length === 0 ? (
        <p className="hint">
          A method with <code>@Schedule</code> shows up here when the first pod that has it has started.
        </p>
      ) : (
        <>
          <Table name="schedules" heads={['Schedule', 'Last runs', 'Newest', <Hours />, 'Next', '']}>
            {schedules.map((schedule) => (
              <OneSchedule key={schedule.code} schedule={schedule} />
            ))}
          </Table>
          <p className="legend">
            <Mark kind="success" /> well <Mark kind="failure" /> failed <Mark kind="skipped" /> left out{' '}
            <Mark kind="running" /> runs
          </p>
        </>
      )}
    </>
  );
}

const Mark = ({ kind }: { kind: string }): ReactNode => (
  <span className="squares" aria-hidden="true">
    <i className={kind} />
  </span>
);

const placeOf = (at: number, now: number): string => `${(((at - now) / DAY) * 100).toFixed(2)}%`;

/** The scale of the next 24 hours. */
function Hours(): ReactNode {
  const times = useTimes();
  const next = Math.ceil(times.now / HOUR) * HOUR;
  const marks = Array.from({ length: 24 }, (_, i) => next + i * HOUR).filter(
    (at) => times.hour(at) % 6 === 0 && at - times.now < 0.96 * DAY && at - times.now > 0.03 * DAY,
  );
  return (
    <span className="day">
      {marks.map((at) => (
        <i key={at} style={{ left: placeOf(at, times.now) }}>
          {times.clock(at).slice(0, 2)}
        </i>
      ))}
      <span className="unseen">Next 24 hours</span>
    </span>
  );
}

function Day({ slots }: { slots: readonly string[] }): ReactNode {
  const { now } = useTimes();
  if (slots.length >= OFTEN && msOf(slots.at(-1)!) - msOf(slots[0]!) < 0.9 * DAY) return <span className="day often" />;
  return (
    <span className="day">
      {slots.map((slot) => (
        <i key={slot} style={{ left: placeOf(Math.max(now, msOf(slot)), now) }} />
      ))}
    </span>
  );
}

const NewestRun = ({ newest: { kind, word, text, small } }: { newest: Newest }): ReactNode => (
  <>
    {word && (kind === 'well' || kind === 'off' ? word : <b className={kind}>{word}</b>)} {text}
    {small && <small>{small}</small>}
  </>
);

function OneSchedule({ schedule }: { schedule: Schedule }): ReactNode {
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
        <Squares runs={runs} running={running_since !== undefined} />,
        <NewestRun newest={newestRun(schedule, times)} />,
        <Day slots={enabled ? next_slots : []} />,
        enabled && next_run_at ? <When at={next_run_at} /> : <small>never</small>,
        <Change look="quiet" onClick={() => ask({ kind: enabled ? 'schedule_run' : 'schedule_on', schedule })}>
          {enabled ? 'Run now…' : 'Switch on…'}
        </Change>,
      ]}
    />
  );
}
