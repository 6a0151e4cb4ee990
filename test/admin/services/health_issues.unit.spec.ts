/** The overview reports exactly one issue for each schedule that has a dead job. */
import { expect, it } from '@jest/globals';
import { findIssues, type IssueInputs, type ScheduleHealth } from '../../../src/admin/services/status/health_issues.js';

const now = new Date('2030-01-01T03:14:00Z');
const failure = { slot: now, result: 'failure', attempts: 3, error: 'no' };
const count = { count: 1, at_least: false };
const dead = {
  target: 'schedule:nightly',
  code: 'nightly',
  class: 'answered' as const,
  error: 'no',
  count,
  first: now,
  last: now,
};

function kindsFor(nightly: Partial<ScheduleHealth>): string[] {
  const schedule = { code: 'nightly', enabled: true, orphaned: false, retry_count: 3, runs: [], ...nightly };
  const facts: IssueInputs = {
    now,
    targets: [],
    dead: { groups: [dead], truncated: new Set(), complete: true },
    reasons: new Map(),
    partitions: [],
    pods: [],
    schedules: [schedule],
    ownerless: [],
  };
  return findIssues(facts).flatMap(({ kind }) => (kind === 'no_pods' ? [] : kind));
}

it.each<[string, string, Partial<ScheduleHealth>]>([
  ['schedule_failed', 'that used all its attempts', { runs: [failure] }],
  ['dead_jobs', 'that was rejected before its last attempt', { runs: [{ ...failure, attempts: 1 }] }],
  ['dead_jobs', 'that crashed its pods and recorded no run', {}],
  ['dead_jobs', 'that an admin started with run now', { runs: [{ ...failure, run_now: true }] }],
  ['dead_jobs', 'of a disabled schedule', { enabled: false, runs: [failure] }],
])('reports %s for a dead scheduled job %s', (kind, _, nightly) => expect(kindsFor(nightly)).toEqual([kind]));
