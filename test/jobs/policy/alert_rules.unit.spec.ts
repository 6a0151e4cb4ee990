/** Tests which issues need attention, and that the Prometheus alerts fire for exactly those issues. */
import { describe, expect, it } from '@jest/globals';
import {
  BACKLOG_MS,
  couldRunSince,
  DOWN_MS,
  needsAttention,
  PAUSED_MS,
  triageIssues,
  type Issue,
} from '../../../src/jobs/policy/alert_rules.js';
import { firingAlerts, type Series } from '../../support/alert_rule_evaluator.js';

const now = new Date('2030-01-01T03:14:00Z');
const ago = (ms: number): Date => new Date(now.getTime() - ms);
const some = { count: 3, at_least: false };
const none = { count: 0, at_least: false };
const pause = { target: 'a:a', reason: 'r', waiting: some };

const flaps = (ms: number) => ({ since: ago(20_000), oldest_due_at: ago(ms), ...pause });
const resumed = (ms: number) => ({ ...flaps(PAUSED_MS), resumed_at: ago(ms) });
const late = (due_ms: number, open_ms = due_ms): Issue => {
  const oldest_due_at = ago(due_ms);
  return {
    kind: 'backlog',
    target: 'a:a',
    since: couldRunSince(oldest_due_at, ago(open_ms)),
    oldest_due_at,
    waiting: some,
  };
};

const CASES: [needs: boolean, label: string, issue: Issue][] = [
  [true, 'no pods', { kind: 'no_pods' }],
  [true, 'partitions without an owner', { kind: 'unserved', partitions: [1] }],
  [
    true,
    'DEAD jobs',
    {
      kind: 'dead_jobs',
      target: 'a:a',
      since: now,
      count: some,
      may_have_arrived: none,
      error: 'e',
      error_count: some,
    },
  ],
  [true, 'a failed schedule slot', { kind: 'schedule_failed', code: 'c', slot: now, since: now, runs: 3 }],
  [true, 'a schedule that no pod declares', { kind: 'schedule_orphaned', code: 'c' }],
  [true, 'a target that no pod has registered', { kind: 'unknown_target', target: 'a:a', waiting: some }],
  [false, 'a target that went down recently', { kind: 'target_down', since: ago(DOWN_MS - 1), ...pause }],
  [true, 'a target that stays down', { kind: 'target_down', since: ago(DOWN_MS), ...pause }],
  [false, 'a flapping target', { kind: 'target_down', ...flaps(DOWN_MS - 1) }],
  [true, 'a flapping target whose jobs are stuck', { kind: 'target_down', ...flaps(DOWN_MS) }],
  [false, 'a target that is down soon after an admin resumed it', { kind: 'target_down', ...resumed(DOWN_MS - 1) }],
  [true, 'a target whose jobs are stuck long after an admin resumed it', { kind: 'target_down', ...resumed(DOWN_MS) }],
  [
    false,
    'a target that is down but has no waiting jobs',
    { kind: 'target_down', since: ago(DOWN_MS), ...pause, waiting: none },
  ],
  [false, 'a recent admin pause', { kind: 'target_paused', since: ago(PAUSED_MS - 1), ...pause }],
  [true, 'a forgotten admin pause', { kind: 'target_paused', since: ago(PAUSED_MS), ...pause }],
  [
    false,
    'an admin pause without waiting jobs',
    { kind: 'target_paused', since: ago(PAUSED_MS), ...pause, waiting: none },
  ],
  [false, 'a recent backlog', late(BACKLOG_MS - 1)],
  [true, 'an old backlog', late(BACKLOG_MS)],
  [false, 'a backlog soon after a pause ended', late(PAUSED_MS, BACKLOG_MS - 1)],
  [true, 'a backlog long after a pause ended', late(PAUSED_MS, BACKLOG_MS)],
  [false, 'a lost pod', { kind: 'pod_lost', pod: 'p', since: now }],
  [false, 'jobs waiting for a retry', { kind: 'retries', waiting: some }],
  [false, 'a rate limit', { kind: 'rate_limited', target: 'a:a', waiting: some }],
];

describe('needsAttention', () => {
  it.each(CASES)('returns %s for %s', (needs, _, issue) => expect(needsAttention(issue, now)).toBe(needs));

  it('sorts the most harmful issues first', () => {
    const { needs, handled } = triageIssues(CASES.map(([, , issue]) => issue).reverse(), now);
    expect(needs.map(({ kind }) => kind).slice(0, 3)).toEqual(['no_pods', 'unserved', 'dead_jobs']);
    expect([...needs, ...handled]).toHaveLength(CASES.length);
  });
});

type IssueOf<Kind extends Issue['kind']> = Extract<Issue, { kind: Kind }>;
const gauge = (name: string, labels: Series['labels'], at: Series['at']): Series => ({
  name: `sidelane_${name}`,
  labels,
  at,
});
const secondsSince = (since: Date) => (ms: number) =>
  ms < since.getTime() ? undefined : (ms - since.getTime()) / 1_000;
const everyOtherMinute = (ms: number) => (Math.floor(ms / 60_000) % 2 === 0 ? 20 : undefined);
const problem = (name: string): Series[] => [gauge('health_problems', { problem: name }, () => 1)];
const counter = (name: string, labels: Series['labels']): Series[] => [
  gauge(`${name}_total`, labels, (ms) => Math.max(0, ms - ago(60_000).getTime()) / 1_000),
];
type Pause = Pick<IssueOf<'target_down'>, 'target' | 'since' | 'waiting' | 'oldest_due_at'>;
const paused = (by: string, { target, since, waiting, oldest_due_at = since }: Pause): Series[] => [
  gauge('target_paused_seconds', { target, by }, oldest_due_at < since ? everyOtherMinute : secondsSince(since)),
  gauge('oldest_due_age_seconds', { target }, waiting.count > 0 ? secondsSince(oldest_due_at) : () => 0),
  // Simulate a paused schedule that skips one scheduled run every five minutes.
  gauge('slots_skipped_total', { target, at: 'tick' }, (ms) => ms / 300_000),
];
/** Returns the metric series of a target that an admin paused at `oldest_due_at` and resumed at the time `end`. */
const pausedUntil = (end: Date | undefined, { target, oldest_due_at }: Omit<Pause, 'since' | 'waiting'>): Series[] =>
  end && oldest_due_at
    ? [
        gauge('target_paused_seconds', { target, by: 'admin' }, (ms) =>
          ms < end.getTime() ? secondsSince(oldest_due_at)(ms) : undefined,
        ),
      ]
    : [];

/** The metric series that pods export for each kind of issue. */
const SERIES_BY_KIND: { [Kind in Issue['kind']]: (issue: IssueOf<Kind>) => Series[] } = {
  no_pods: () => problem('no_owner'), // reported by a process that runs with `workers: 'off'`
  unserved: () => problem('no_owner'),
  dead_jobs: () => [gauge('backlog', { state: 'DEAD' }, () => 3)],
  schedule_failed: () => [gauge('backlog', { state: 'DEAD' }, () => 1)],
  schedule_orphaned: () => problem('unknown_target'),
  unknown_target: () => problem('unknown_target'),
  target_down: (issue) => [...paused('engine', issue), ...pausedUntil(issue.resumed_at, issue)],
  target_paused: (issue) => paused('admin', issue),
  backlog: (issue) => [
    gauge('oldest_due_age_seconds', { target: issue.target }, secondsSince(issue.oldest_due_at)),
    ...pausedUntil(issue.since, issue),
  ],
  pod_lost: () => [...counter('partitions_taken', {}), ...counter('takeovers', { target: 'a:a', verdict: 'again' })],
  retries: () => counter('runs_ended', { target: 'a:a', lane: 'fast', outcome: 'answered' }),
  rate_limited: ({ target }) => counter('rate_limited', { target }),
};

describe('Prometheus alerts', () => {
  /** Time allowed for an alert to fire. An alert fires only after its condition has held for a while. */
  const ALERT_DELAY_MS = 2 * 60_000;
  it.each(CASES)('firing is %s for %s', (needs, _, issue) => {
    const series = SERIES_BY_KIND[issue.kind](issue as never);
    expect(firingAlerts(series, now.getTime() + (needs ? ALERT_DELAY_MS : 0)).length > 0).toBe(needs);
  });
});
