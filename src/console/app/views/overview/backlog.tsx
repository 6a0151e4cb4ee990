/** How long the first job of each target has been due. Ages differ by factors, so the scale is logarithmic. */
import type { ReactNode } from 'react';
import type { Overview } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/times.js';
import { jobsLink } from '../../state/links.js';
import { countText } from '../../messages/numbers.js';
import { DAY, HOUR, MINUTE, msOf, SECOND, span } from '../../messages/times.js';

/** From here on the alert for a late target rings. */
const LATE_MS = 5 * MINUTE;
const SHOWN = 10;

const MARKS = [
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
      {late.length === 0 && <p className="soft">No job is due: each runs as it comes.</p>}
      <ul>
        {late.slice(0, SHOWN).map(({ name, age, waiting }) => (
          <li key={name}>
            <a href={jobsLink({ status: 'PENDING', target: name })} title={name}>
              {name}
            </a>
            <span className={`age ${age >= LATE_MS ? 'late' : ''}`}>
              <i style={{ width: width(age) }} />
            </span>
            <span>{span(age)}</span>
            <span className="soft" title="Jobs that wait">
              {countText(waiting)}
            </span>
          </li>
        ))}
      </ul>
      {late.length > 0 && (
        <p className="scale" aria-hidden="true">
          {MARKS.map(([ms, text]) => (
            <span key={text} style={{ left: width(ms) }}>
              {text}
            </span>
          ))}
        </p>
      )}
      {late.length > SHOWN && (
        <a className="further" href="#/targets">
          {late.length - SHOWN} more
        </a>
      )}
    </section>
  );
}
