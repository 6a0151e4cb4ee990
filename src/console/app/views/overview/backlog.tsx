/** Shows how long each target's oldest due job has waited. The scale is logarithmic, from one second to one day. */
import type { ReactNode } from 'react';
import type { Overview } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/use_time_formatter.js';
import { jobsLink } from '../../state/view_urls.js';
import { countText } from '../../ui_text/numbers.js';
import { DAY, HOUR, MINUTE, msOf, SECOND, formatDuration } from '../../ui_text/dates_and_durations.js';

/** A target is shown as late if its oldest due job has waited this long. The backlog alert uses the same threshold. */
const LATE_MS = 5 * MINUTE;
const MAX_TARGETS = 10;

const AXIS_TICKS = [
  [MINUTE, '1 min'],
  [HOUR, '1 h'],
  [DAY, '1 day'],
] as const;

const width = (ms: number): string =>
  `${Math.min(100, Math.max(2, (Math.log10(Math.max(SECOND, ms) / SECOND) / Math.log10(DAY / SECOND)) * 100)).toFixed(1)}%`;

export function Backlog({ targets }: { targets: Overview['targets'] }): ReactNode {
  const { now } = useTimes();
  const late = targets
    .flatMap(({ oldest_due_at, ...target }) =>
      oldest_due_at ? [{ ...target, age: Math.max(0, now - msOf(oldest_due_at)) }] : [],
    )
    .sort((a, b) => b.age - a.age);
  return (
    <section className="backlog">
      <h2>Longest wait per target</h2>
      {late.length === 0 && <p className="muted">No backlog.</p>}
      <ul>
        {late.slice(0, MAX_TARGETS).map(({ name, age, waiting }) => (
          <li key={name}>
            <a href={jobsLink({ status: 'PENDING', target: name })} title={name}>
              {name}
            </a>
            <span className={`age ${age >= LATE_MS ? 'late' : ''}`}>
              <i style={{ width: width(age) }} />
            </span>
            <span>{formatDuration(age)}</span>
            <span className="muted" title="Waiting jobs">
              {countText(waiting)}
            </span>
          </li>
        ))}
      </ul>
      {late.length > 0 && (
        <p className="scale" aria-hidden="true">
          {AXIS_TICKS.map(([ms, text]) => (
            <span key={text} style={{ left: width(ms) }}>
              {text}
            </span>
          ))}
        </p>
      )}
      {late.length > MAX_TARGETS && (
        <a className="show-more" href="#/targets">
          {late.length - MAX_TARGETS} more
        </a>
      )}
    </section>
  );
}
