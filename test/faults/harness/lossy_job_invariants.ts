/**
 * Checks that no lossy (best-effort) job is lost silently: each one ran, is waiting in Redis, or was counted as
 * dropped.
 */
import { groupBy, type ProducedJob, type Violation } from './scenario_run_data.js';
import type { LogLine } from './event_log.js';
import { isLossy } from './pod_settings.js';

export function findUnreportedDrops(
  produced: readonly ProducedJob[],
  lines: readonly LogLine[],
  waiting: readonly string[],
): Violation[] {
  const seen = new Set([...waiting, ...lines.flatMap((line) => (line.what === 'start' ? [line.n] : []))]);
  const missing = produced.filter(({ n, target }) => isLossy(target) && !seen.has(n)).map(({ n }) => n);
  // The engine also counts failed jobs as dropped. Exclude them, because they did run.
  const drops = lines.flatMap((line) => (line.what === 'dropped' && line.reason !== 'failed' ? [line.count] : []));
  const reported = drops.reduce((sum, count) => sum + count, 0);
  if (missing.length <= reported) return [];
  const text = `${missing.length} lossy jobs are missing, but only ${reported} were counted as dropped: ${missing.slice(0, 10).join(', ')}`;
  return [{ invariant: 'lossy', text }];
}

/** A lossy (best-effort) job must never run twice, not even after its handler has failed. */
export function findRetriedLossyJobs(lines: readonly LogLine[]): Violation[] {
  const starts = lines.flatMap((line) => (line.what === 'start' && isLossy(line.target) ? [line] : []));
  return [...groupBy(starts, ({ n }) => n)]
    .filter(([, runs]) => runs.length > 1)
    .map(([n, runs]) => {
      const pods = runs.map(({ pod }) => pod).join(', ');
      return { invariant: 'lossy', text: `${n} ran ${runs.length} times: ${pods}` };
    });
}
