/** The road that a job took. Dashes wait, solid runs. */
import type { ReactNode } from 'react';
import type { JobDetail } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/times.js';
import { roadOf, type Stop } from '../../messages/road.js';
import { MINUTE, span } from '../../messages/times.js';

/** Longer waits are drawn longer, but not in proportion: one of a night must not push the end off the screen. */
const length = (ms: number): number => Math.round(14 + 9 * Math.sqrt(Math.min(60, ms / MINUTE)));

export function Road({ job }: { job: JobDetail }): ReactNode {
  const times = useTimes();
  const stops = roadOf(job, times);
  const oneDay = stops.every(({ at }) => at === undefined || times.day(at) === times.day(stops[0]!.at!));
  const clock = (at: string): string => (oneDay ? times.clock(at, true) : times.date(at));
  return (
    <section className={`road ${oneDay ? '' : 'long'}`}>
      <h2>What happened</h2>
      <ol>
        {stops.map((stop, i) => (
          <li key={i} className={stop.kind}>
            {stop.at ? <time dateTime={stop.at}>{clock(stop.at)}</time> : <span />}
            <OneStop stop={stop} same={stop.error === stops[i - 1]?.error} />
            {stop.wait_ms !== undefined && (
              <p className="wait" style={{ height: length(stop.wait_ms) }}>
                waits {span(stop.wait_ms)}
              </p>
            )}
          </li>
        ))}
      </ol>
    </section>
  );
}

const OneStop = ({ stop: { title, error, small }, same }: { stop: Stop; same: boolean }): ReactNode => (
  <p>
    <b>{title}</b> {error && (same ? 'the same ' : <span className="error">{error} </span>)}
    {small && <small>{small}</small>}
  </p>
);
