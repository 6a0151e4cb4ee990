/** Runs of the last hours. Trouble has a scale of its own: 29 dead among 300 well would be a line that nobody sees. */
import { useState, type ReactNode } from 'react';
import { useAnswer } from '../../api/answers.js';
import { query } from '../../api/client.js';
import type { History } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/times.js';
import { BIN_MS, binsOf, SHOWN_MS, sumBins, type Bin, type Mark } from '../../messages/bins.js';
import { countText, plural } from '../../messages/numbers.js';
import { HOUR, MINUTE } from '../../messages/times.js';

const EVERY_MS = 20_000;
/** A few failures must not look like a catastrophe. */
const LEAST_TROUBLE = 20;
/** Half of what an hour's label takes: it must not stand out of the page. */
const LABEL_MS = 15 * MINUTE;

export function Runs({ target, marks = [] }: { target?: string; marks?: readonly Mark[] }): ReactNode {
  const times = useTimes();
  const [now, point] = useState<Bin>();
  // The server answers for as many hours as are shown here.
  const { data } = useAnswer<History>(query('stats/history', { target, step: 'minute' }), { every_ms: EVERY_MS });
  const bins = binsOf(data?.data ?? [], times.now);
  const most = Math.max(1, ...bins.map(({ well }) => well));
  const worst = Math.max(LEAST_TROUBLE, ...bins.map(({ retry, dead }) => retry + dead));
  const start = bins[0]!.from;
  const hours = Array.from({ length: 6 }, (_, i) => Math.ceil(start / HOUR) * HOUR + i * HOUR);
  const place = (at: number): string => `${(((at - start) / SHOWN_MS) * 100).toFixed(2)}%`;
  const height = (part: number, whole: number): string => `${((part / whole) * 100).toFixed(1)}%`;
  const highest = most > 1 ? `, the highest ${plural(most, 'run')}` : '';
  return (
    <section className="runs">
      <h2>
        Runs in the last 6 hours <small>a bar is 5 minutes{highest}</small>
      </h2>
      <p className="tally">
        {now && <span className="soft">{`${times.clock(now.from)} to ${times.clock(now.from + BIN_MS)}`}</span>}
        <Tally bins={now ? [now] : bins} />
      </p>
      <div className="bars" aria-hidden="true" onPointerLeave={() => point(undefined)}>
        {marks.map(({ at, text }) => (
          // Before its bar.
          <em key={text} style={{ left: place(Math.floor(at / BIN_MS) * BIN_MS) }}>
            {text}
          </em>
        ))}
        {bins.map((bin) => (
          <i key={bin.from} onPointerEnter={() => point(bin)}>
            <b style={{ height: height(bin.well, most) }} />
            <span>
              <b className="retry" style={{ height: height(bin.retry, worst) }} />
              <b className="dead" style={{ height: height(bin.dead, worst) }} />
            </span>
          </i>
        ))}
      </div>
      <div className="axis" aria-hidden="true">
        {hours
          .filter((hour) => hour > start + LABEL_MS && hour < start + SHOWN_MS - LABEL_MS)
          .map((hour) => (
            <span key={hour} style={{ left: place(hour) }}>
              {times.clock(hour)}
            </span>
          ))}
      </div>
    </section>
  );
}

const Tally = ({ bins }: { bins: readonly Bin[] }): ReactNode => (
  <>
    <i className="well" />
    {countText(sumBins(bins, 'well'))} well
    <i className="retry" />
    {countText(sumBins(bins, 'retry'))} tried again
    <i className="dead" />
    {countText(sumBins(bins, 'dead'))} dead
  </>
);
