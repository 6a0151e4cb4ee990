import { runsOf, type RemainingJob } from './scenario_run_data.js';
import type { LogLine } from './event_log.js';

/**
 * Returns the DEAD jobs that never reached their target. An at-most-once job ends this way if the engine cannot prove
 * that it was not sent.
 */
export function findUnsentDeadJobs(
  jobs: readonly Pick<RemainingJob, 'n' | 'status'>[],
  lines: readonly LogLine[],
): string[] {
  const sent = new Set(runsOf(lines).flatMap(({ n, ended }) => (ended?.result === 'unreachable' ? [] : n)));
  return jobs.filter(({ n, status }) => status === 'DEAD' && !sent.has(n)).map(({ n }) => n);
}
