/** Per-minute job statistics of a target. They can be summed across pods, minutes and targets. */

/** Upper bounds of the histogram buckets. An extra bucket holds longer durations. */
export const HISTORY_BOUNDS_MS = [
  10, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, 60_000, 300_000, 1_800_000, 3_600_000,
];

export interface HistoryCounts {
  enqueued: number;
  succeeded: number;
  /** Number of failed runs per kind of outcome. */
  failed: Record<string, number>;
  dead: number;
  /** Histograms of run duration (`run_ms`) and of the delay between due time and start (`wait_ms`). */
  run_ms: number[];
  wait_ms: number[];
}

const emptyBuckets = (): number[] => Array.from({ length: HISTORY_BOUNDS_MS.length + 1 }, () => 0);

export const emptyHistoryCounts = (): HistoryCounts => ({
  enqueued: 0,
  succeeded: 0,
  failed: {},
  dead: 0,
  run_ms: emptyBuckets(),
  wait_ms: emptyBuckets(),
});

export function bucketOf(ms: number): number {
  const found = HISTORY_BOUNDS_MS.findIndex((bound) => ms <= bound);
  return found < 0 ? HISTORY_BOUNDS_MS.length : found;
}

export function addHistoryCounts(sum: HistoryCounts, more: HistoryCounts): HistoryCounts {
  sum.enqueued += more.enqueued;
  sum.succeeded += more.succeeded;
  sum.dead += more.dead;
  for (const [name, count] of Object.entries(more.failed)) sum.failed[name] = (sum.failed[name] ?? 0) + count;
  more.run_ms.forEach((count, index) => (sum.run_ms[index]! += count));
  more.wait_ms.forEach((count, index) => (sum.wait_ms[index]! += count));
  return sum;
}
