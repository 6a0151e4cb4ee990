/** One schedule: its last runs with what they said, its next ones, and who changed it. */
import type { ReactNode } from 'react';
import { useNeeded } from '../../api/answers.js';
import type { Schedule, SlotRun } from '../../../../admin/contract/index.js';
import { Change, Failed, Nothing, PageHead } from '../../components/small.js';
import { Row, Table } from '../../components/table.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { useTimes } from '../../state/times.js';
import { jobsLink } from '../../state/links.js';
import { ask } from '../../state/question.js';
import { cronText } from '../../messages/cron.js';
import { hasSeconds, saidOf, scheduleLead, scheduleTimes, scheduleTitle, tellingRun } from '../../messages/schedules.js';
import { span } from '../../messages/times.js';

const SHOWN_NEXT = 8;

export function ScheduleView({ code }: { code: string }): ReactNode {
  const times = useTimes();
  const path = `schedules/${encodeURIComponent(code)}`;
  const { data: schedule, error } = useNeeded<Schedule>(path, { topics: ['changes'], every_ms: 5_000 });
  if (error?.status === 404) {
    return (
      <Nothing title="There is no such schedule.">
        <a href="#/schedules">All schedules</a>
      </Nothing>
    );
  }
  if (!schedule) return <Failed error={error} />;
  const { enabled, cron_override, cron, timezone, runs, next_slots } = schedule;
  const fromData = schedule.name !== undefined;
  const trouble = schedule.orphaned || tellingRun(schedule)?.result === 'failure' || schedule.error !== undefined;
  const lead = (
    <>
      {scheduleLead(schedule, times)} {enabled && trouble && <WhatToDo about="schedule_failed" of={code} />}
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
            <Change look={trouble ? 'main' : ''} onClick={() => ask({ kind: 'schedule_run', schedule })}>
              Run now…
            </Change>
          )}
          <Change needs="admin" onClick={() => ask({ kind: 'schedule_time', schedule })}>
            Change its time…
          </Change>
          <Change
            look={enabled ? 'quiet' : 'main'}
            onClick={() => ask({ kind: enabled ? 'schedule_off' : 'schedule_on', schedule })}
          >
            {enabled ? 'Switch off…' : 'Switch on…'}
          </Change>
        </div>
      </PageHead>
      <div className="split schedule">
        <section>
          <h2>{fromData ? 'Slots without a job' : 'Last runs'}</h2>
          {runs.length === 0 ? (
            <p className="soft">{fromData ? 'None.' : 'None yet.'}</p>
          ) : (
            <Runs runs={runs} seconds={seconds} />
          )}
          {fromData && <a href={jobsLink({ status: 'PENDING', target: schedule.target })}>Jobs of {schedule.target}</a>}
          {runs.some(({ result }) => result === 'failure') && (
            <a href={jobsLink({ status: 'DEAD', target: `schedule:${code}` })}>Dead runs</a>
          )}
        </section>
        <section className="facts">
          <h2>When it runs</h2>
          <dl>
            <div>
              <dt>{cron_override ? 'Now' : 'Runs'}</dt>
              <dd>{scheduleTimes(schedule)}</dd>
            </div>
            {cron_override && (
              <div>
                <dt>Its own time</dt>
                <dd>{cronText(cron)}</dd>
              </div>
            )}
            <div>
              <dt>Zone</dt>
              <dd>{schedule.override_timezone ?? timezone}</dd>
            </div>
          </dl>
          <h2>Next</h2>
          <ul className="slots">
            {next_slots.slice(0, SHOWN_NEXT).map((slot) => (
              <li key={slot}>{times.date(slot, seconds)}</li>
            ))}
            {next_slots.length === 0 && (
              <li className="soft">{enabled && schedule.next_run_at ? times.date(schedule.next_run_at) : 'never'}</li>
            )}
          </ul>
        </section>
      </div>
    </>
  );
}

const RESULTS = { failure: 'Failed', skipped: 'Left out' } as const;
const KINDS = { failure: 'bad', skipped: 'skipped' } as const;

function Runs({ runs, seconds }: { runs: readonly SlotRun[]; seconds: boolean }): ReactNode {
  const times = useTimes();
  return (
    <Table name="slots" heads={['Due', 'Result', 'Took', 'What it said']}>
      {runs.toReversed().map((run) => (
        <Row
          key={`${run.slot} ${run.run_now}`}
          cells={[
            <>
              {times.date(run.slot, seconds)} {run.run_now && <small>by hand</small>}
            </>,
            run.result === 'success' ? 'Well' : <b className={KINDS[run.result]}>{RESULTS[run.result]}</b>,
            run.ms !== undefined && span(run.ms),
            run.error ? <span className="error">{run.error}</span> : saidOf(run),
          ]}
        />
      ))}
    </Table>
  );
}
