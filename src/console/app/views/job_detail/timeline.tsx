/** A job's timeline. Dashed lines are waits and solid lines are runs. */
import type { ReactNode } from 'react';
import type { JobDetail } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { buildTimeline, type TimelineEvent } from '../../ui_text/job_timeline.js';
import { MINUTE, formatDuration } from '../../ui_text/dates_and_durations.js';

/**
 * Height in pixels of the line that represents a wait. It grows with the square root of the duration and is capped, so
 * that long waits fit on the screen.
 */
const waitHeight = (ms: number): number => Math.round(14 + 9 * Math.sqrt(Math.min(60, ms / MINUTE)));

export function Timeline({ job }: { job: JobDetail }): ReactNode {
  const times = useTimes();
  const events = buildTimeline(job, times);
  const oneDay = events.every(({ at }) => at === undefined || times.day(at) === times.day(events[0]!.at!));
  const clock = (at: string): string => (oneDay ? times.clock(at, true) : times.date(at));
  return (
    <section className={`timeline ${oneDay ? '' : 'long'}`}>
      <h2>Timeline</h2>
      <ol>
        {events.map((event, i) => (
          <li key={i} className={event.kind}>
            {event.at ? <time dateTime={event.at}>{clock(event.at)}</time> : <span />}
            <TimelineEntry event={event} same={event.error === events[i - 1]?.error} />
            {event.wait_ms !== undefined && (
              <p className="wait" style={{ height: waitHeight(event.wait_ms) }}>
                wait: {formatDuration(event.wait_ms)}
              </p>
            )}
          </li>
        ))}
      </ol>
    </section>
  );
}

const TimelineEntry = ({ event: { title, error, note }, same }: { event: TimelineEvent; same: boolean }): ReactNode => (
  <p>
    <b>{title}</b> {error && (same ? 'same error ' : <span className="error">{error} </span>)}
    {note && <small>{note}</small>}
  </p>
);
