/** Measures job latency: the time from the commit of a job to its first start. */
import type { LogLine } from './event_log.js';

/**
 * Returns the latency in ms of each job that was committed in the given period. The callback `counts` selects the jobs
 * by name. A job that never started has the latency `Infinity`.
 */
export function startLatencies(
  lines: readonly LogLine[],
  { from, to, counts }: { from: number; to: number; counts: (n: string) => boolean },
): number[] {
  const starts = new Map<string, number>();
  for (const line of lines) if (line.what === 'start' && !starts.has(line.n)) starts.set(line.n, line.at);
  return lines.flatMap((line) => {
    if (line.what !== 'hook' || line.at < from || line.at > to) return [];
    return line.jobs.filter(counts).map((n) => Math.max(0, (starts.get(n) ?? Infinity) - line.at));
  });
}

/** Returns the given quantile (0 to 1) of the values, or 0 for an empty list. */
export function quantile(values: readonly number[], share: number): number {
  return [...values].sort((a, b) => a - b)[Math.min(values.length - 1, Math.floor(values.length * share))] ?? 0;
}
