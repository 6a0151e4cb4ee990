import { runsOf, type LeftRow } from './evidence.js';
import type { LedgerLine } from './ledger.js';

/** DEAD jobs that never reached their target. An at-most-once job ends like this if the engine cannot prove that. */
export function deadUnsent(jobs: readonly Pick<LeftRow, 'n' | 'status'>[], lines: readonly LedgerLine[]): string[] {
  const sent = new Set(runsOf(lines).flatMap(({ n, ended }) => (ended?.result === 'unreachable' ? [] : n)));
  return jobs.filter(({ n, status }) => status === 'DEAD' && !sent.has(n)).map(({ n }) => n);
}
