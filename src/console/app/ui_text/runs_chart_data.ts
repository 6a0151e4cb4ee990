/** Groups per-minute run counts into five-minute bins for the chart. The API omits minutes without activity. */
import type { HistoryBin, Issue, Overview } from '../../../admin/contract/index.js';
import { HOUR, MINUTE, msOf } from './dates_and_durations.js';

export const BIN_MS = 5 * MINUTE;
export const CHART_RANGE_MS = 6 * HOUR;

export interface Bin {
  from: number;
  success: number;
  /** Failed runs that led to a retry. */
  retry: number;
  dead: number;
}

export interface ChartAnnotation {
  at: number;
  text: string;
}

/** Width of an annotation's label, expressed as the time span that it covers on the chart's time axis. */
const LABEL_WIDTH_MS = 25 * MINUTE;

/**
 * Returns up to two chart annotations: the first time that a job became DEAD, and the most recent loss of a pod. If
 * their labels would overlap, only the earlier annotation is kept.
 */
export function chartAnnotations(
  { needs, handled }: Pick<Overview, 'needs' | 'handled'>,
  now: number,
): ChartAnnotation[] {
  const issues = [...needs, ...handled];
  const times = (kind: Issue['kind']): number[] =>
    issues.flatMap((issue) => (issue.kind === kind && 'since' in issue ? [msOf(issue.since)] : []));
  const annotations = [
    { at: Math.min(...times('dead_jobs')), text: 'first dead' },
    { at: Math.max(...times('pod_lost')), text: 'pod lost' },
  ];
  return annotations
    .filter(({ at }) => Number.isFinite(at) && at > now - CHART_RANGE_MS + LABEL_WIDTH_MS)
    .sort((a, b) => a.at - b.at)
    .filter(({ at }, i, all) => i === 0 || at - all[i - 1]!.at > LABEL_WIDTH_MS);
}

const binOf = (at: number): number => Math.floor(at / BIN_MS) * BIN_MS;

/** Returns the bins of the last six hours, oldest first. The last bin is still incomplete. */
export function binsOf(minutes: readonly HistoryBin[], now: number): Bin[] {
  const last = binOf(now);
  const bins = Array.from({ length: CHART_RANGE_MS / BIN_MS }, (_, i): Bin => {
    return { from: last - CHART_RANGE_MS + (i + 1) * BIN_MS, success: 0, retry: 0, dead: 0 };
  });
  const byStart = new Map(bins.map((bin) => [bin.from, bin]));
  for (const { at, succeeded, failed, dead } of minutes) {
    const bin = byStart.get(binOf(msOf(at)));
    if (!bin) continue;
    const failures = Object.values(failed).reduce((sum, count) => sum + count, 0);
    bin.success += succeeded;
    bin.dead += dead;
    bin.retry += Math.max(0, failures - dead); // a dead job's final failure is not retried
  }
  return bins;
}

export const sumBins = (bins: readonly Bin[], name: 'success' | 'retry' | 'dead'): number =>
  bins.reduce((sum, bin) => sum + bin[name], 0);
