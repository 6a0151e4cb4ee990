/** Runs that ended, in bars of five minutes. Minutes in which nothing happened are missing in the answer. */
import type { HistoryBin, Matter, Overview } from '../../../admin/contract/index.js';
import { HOUR, MINUTE, msOf } from './times.js';

export const BIN_MS = 5 * MINUTE;
export const SHOWN_MS = 6 * HOUR;

export interface Bin {
  from: number;
  well: number;
  /** Failed, and to be tried again. */
  retry: number;
  dead: number;
}

export interface Mark {
  at: number;
  text: string;
}

/** So much time is under the text of a mark. */
const MARK_MS = 25 * MINUTE;

/** When the trouble of the overview began. Of two whose texts would run into each other the first one stays. */
export function marksOf({ needs, handled }: Pick<Overview, 'needs' | 'handled'>, now: number): Mark[] {
  const matters = [...needs, ...handled];
  const times = (kind: Matter['kind']): number[] =>
    matters.flatMap((matter) => (matter.kind === kind && 'since' in matter ? [msOf(matter.since)] : []));
  const marks = [
    { at: Math.min(...times('dead_jobs')), text: 'first dead' },
    { at: Math.max(...times('pod_lost')), text: 'pod lost' },
  ];
  return marks
    .filter(({ at }) => Number.isFinite(at) && at > now - SHOWN_MS + MARK_MS)
    .sort((a, b) => a.at - b.at)
    .filter(({ at }, i, all) => i === 0 || at - all[i - 1]!.at > MARK_MS);
}

const binOf = (at: number): number => Math.floor(at / BIN_MS) * BIN_MS;

/** The last bar is the one that is still being filled. */
export function binsOf(minutes: readonly HistoryBin[], now: number): Bin[] {
  const last = binOf(now);
  const bins = Array.from({ length: SHOWN_MS / BIN_MS }, (_, i): Bin => {
    return { from: last - SHOWN_MS + (i + 1) * BIN_MS, well: 0, retry: 0, dead: 0 };
  });
  const byStart = new Map(bins.map((bin) => [bin.from, bin]));
  for (const { at, succeeded, failed, dead } of minutes) {
    const bin = byStart.get(binOf(msOf(at)));
    if (!bin) continue;
    const failures = Object.values(failed).reduce((sum, count) => sum + count, 0);
    bin.well += succeeded;
    bin.dead += dead;
    bin.retry += Math.max(0, failures - dead); // the last failure of a dead job is no retry
  }
  return bins;
}

export const sumBins = (bins: readonly Bin[], name: 'well' | 'retry' | 'dead'): number =>
  bins.reduce((sum, bin) => sum + bin[name], 0);
