/** Bar chart of recent runs. Failures use a separate scale, so that they stay visible next to many successes. */
import { useState, type ReactNode } from 'react';
import { useQuery } from '../../api/response_cache.js';
import { withQuery } from '../../api/client.js';
import type { History } from '../../../../admin/contract/index.js';
import { useTimes } from '../../state/use_time_formatter.js';
import {
  BIN_MS,
  binsOf,
  CHART_RANGE_MS,
  sumBins,
  type Bin,
  type ChartAnnotation,
} from '../../ui_text/runs_chart_data.js';
import { countText, plural } from '../../ui_text/numbers.js';
import { HOUR, MINUTE } from '../../ui_text/dates_and_durations.js';

const POLL_MS = 20_000;
/** The chart's scale for failures goes up to at least this count, so that a few failures do not fill the chart. */
const MIN_FAILURE_SCALE = 20;
/**
 * An hour label is omitted if its time is this close to the edge of the chart, because the label would not fit. On the
 * time axis, this duration is half as wide as a label.
 */
const LABEL_MS = 15 * MINUTE;

export function RunChart({
  target,
  annotations = [],
}: {
  target?: string;
  annotations?: readonly ChartAnnotation[];
}): ReactNode {
  const times = useTimes();
  const [hovered, setHovered] = useState<Bin>();
  // The request needs no time range, because the API's default (the last six hours) matches the chart.
  const { data } = useQuery<History>(withQuery('stats/history', { target, step: 'minute' }), { every_ms: POLL_MS });
  const bins = binsOf(data?.data ?? [], times.now);
  const successScale = Math.max(1, ...bins.map(({ success }) => success));
  const failureScale = Math.max(MIN_FAILURE_SCALE, ...bins.map(({ retry, dead }) => retry + dead));
  const start = bins[0]!.from;
  const hours = Array.from({ length: 6 }, (_, i) => Math.ceil(start / HOUR) * HOUR + i * HOUR);
  const leftOffset = (at: number): string => `${(((at - start) / CHART_RANGE_MS) * 100).toFixed(2)}%`;
  const height = (part: number, whole: number): string => `${((part / whole) * 100).toFixed(1)}%`;
  const highest = successScale > 1 ? `, peak ${plural(successScale, 'run')}` : '';
  return (
    <section className="runs">
      <h2>
        Runs in the last 6 hours <small>5 minutes per bar{highest}</small>
      </h2>
      <p className="tally">
        {hovered && (
          <span className="muted">{`${times.clock(hovered.from)} to ${times.clock(hovered.from + BIN_MS)}`}</span>
        )}
        <Tally bins={hovered ? [hovered] : bins} />
      </p>
      <div className="bars" aria-hidden="true" onPointerLeave={() => setHovered(undefined)}>
        {annotations.map(({ at, text }) => (
          // Align the annotation with the left edge of its bar.
          <em key={text} style={{ left: leftOffset(Math.floor(at / BIN_MS) * BIN_MS) }}>
            {text}
          </em>
        ))}
        {bins.map((bin) => (
          <i key={bin.from} onPointerEnter={() => setHovered(bin)}>
            <b style={{ height: height(bin.success, successScale) }} />
            <span>
              <b className="retry" style={{ height: height(bin.retry, failureScale) }} />
              <b className="dead" style={{ height: height(bin.dead, failureScale) }} />
            </span>
          </i>
        ))}
      </div>
      <div className="axis" aria-hidden="true">
        {hours
          .filter((hour) => hour > start + LABEL_MS && hour < start + CHART_RANGE_MS - LABEL_MS)
          .map((hour) => (
            <span key={hour} style={{ left: leftOffset(hour) }}>
              {times.clock(hour)}
            </span>
          ))}
      </div>
    </section>
  );
}

const Tally = ({ bins }: { bins: readonly Bin[] }): ReactNode => (
  <>
    <i className="success" />
    {countText(sumBins(bins, 'success'))} succeeded
    <i className="retry" />
    {countText(sumBins(bins, 'retry'))} retried
    <i className="dead" />
    {countText(sumBins(bins, 'dead'))} dead
  </>
);
