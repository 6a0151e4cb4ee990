/** Tests the overview's headline, summary and issue texts. */
import { describe, expect, it } from '@jest/globals';
import type { Count, Issue, Overview } from '../../../../src/admin/contract/index.js';
import { describeIssue } from '../../../../src/console/app/ui_text/health_issues.js';
import { overviewForChat, overviewLead, overviewTitle } from '../../../../src/console/app/ui_text/overview.js';
import { DAY, HOUR, MINUTE, createTimeFormatter } from '../../../../src/console/app/ui_text/dates_and_durations.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const night = createTimeFormatter(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const countOf = (count: number, at_least = false): Count => ({ count, at_least });
const plain = (text: string): string => text.replaceAll('\u00a0', ' ');

const overview = (more: Partial<Overview> = {}): Overview => ({
  at: ago(0),
  needs: [],
  handled: [],
  targets: [],
  pods: [],
  partitions: [],
  last_hour: { enqueued: 0, succeeded: 3_912, failed: 0, dead: 0 },
  ...more,
});

it.each([
  [0, 'Nothing needs attention.'],
  [1, 'One issue needs attention.'],
  [4, 'Four issues need attention.'],
  [12, '12 issues need attention.'],
])('shows the headline for %i issues: %s', (needs, title) => expect(overviewTitle(needs)).toBe(title));

describe('the overview summary', () => {
  const NO_PODS: Issue = { kind: 'no_pods' };

  it('gives the all-clear only at night, with no issues and fresh data', () => {
    expect(overviewLead(overview(), night)).toBe(
      'Active targets have no backlog. 3,912 jobs succeeded in the last hour. You can go back to sleep.',
    );
    expect(overviewLead(overview(), createTimeFormatter(NOW + 8 * HOUR, '+07:00'))).not.toContain('sleep');
    expect(overviewLead(overview({ needs: [NO_PODS] }), night)).not.toContain('sleep');
    expect(overviewLead(overview(), night, NOW - HOUR)).not.toContain('sleep');
    expect(overviewLead(overview(), night, NOW + HOUR)).not.toContain('sleep'); // the clock was set back
  });

  it('reports the longest wait, ignoring paused targets', () => {
    const waiting = { waiting: countOf(1), running: countOf(0), dead: countOf(0) };
    const targets = [
      { name: 'a', state: 'open' as const, ...waiting, oldest_due_at: ago(4.2 * MINUTE) },
      { name: 'b', state: 'paused' as const, ...waiting, oldest_due_at: ago(DAY) },
    ];
    expect(plain(overviewLead(overview({ targets }), night))).toMatch(/^The longest wait is under 5 min\./);
  });

  it.each([
    [0, 'No jobs succeeded in the last hour.'],
    [1, '1 job succeeded in the last hour.'],
  ])('reports %i successful jobs: %s', (succeeded, text) => {
    const last_hour = { enqueued: 0, succeeded, failed: 0, dead: 0 };
    expect(overviewLead(overview({ needs: [NO_PODS], last_hour }), night)).toBe(text);
  });

  it('can be copied as plain text', () => {
    const needs: Issue[] = [
      {
        kind: 'target_paused',
        target: 'kafka:stock',
        since: ago(HOUR),
        actor: 'mara',
        reason: 'upgrade',
        waiting: countOf(1),
      },
    ];
    expect(overviewForChat(overview({ needs }), night, 'production')).toBe(
      [
        'production, 12 Mar 03:14: One issue needs attention.',
        '- kafka:stock: Still paused by an admin. mara: “upgrade”. 1 job is waiting.',
        'Last hour: 3,912 jobs succeeded, 0 dead.',
      ].join('\n'),
    );
  });
});

describe('issue texts', () => {
  const dead = { kind: 'dead_jobs', target: 'http:invoices', since: ago(33 * MINUTE), error: '422' } as const;
  const cases: [string, Issue, string, string][] = [
    [
      'dead jobs with several causes',
      { ...dead, count: countOf(41), may_have_arrived: countOf(3), error_count: countOf(38) },
      '41 jobs are dead',
      '38 failed with “422”. 3 may have been delivered.',
    ],
    [
      'two dead jobs with different causes',
      { ...dead, count: countOf(2), may_have_arrived: countOf(0), error_count: countOf(1) },
      '2 jobs are dead',
      '1 failed with “422”.',
    ],
    [
      'one dead job',
      { ...dead, count: countOf(1), may_have_arrived: countOf(0), error_count: countOf(1) },
      '1 job is dead',
      'Failed with “422”.',
    ],
    [
      'more dead jobs than the count limit',
      { ...dead, count: countOf(10_000, true), may_have_arrived: countOf(0), error_count: countOf(9_000) },
      '10,000+ jobs are dead',
      '9,000 failed with “422”.',
    ],
    [
      'one job that may have been delivered',
      { ...dead, count: countOf(1), may_have_arrived: countOf(1), error_count: countOf(1) },
      '1 job may have been delivered',
      'Failed with “422”. Check the receiver first: a retry may duplicate it.',
    ],
    [
      'a schedule that failed',
      {
        kind: 'schedule_failed',
        code: 'stock_report',
        slot: '2026-03-11T19:00:00Z',
        since: ago(HOUR),
        error: 'ENOSPC',
        runs: 3,
        next_run_at: '2026-03-12T19:00:00Z',
      },
      'The run due at 02:00 failed',
      '3 runs, the last with “ENOSPC”. The next run is tomorrow 02:00.',
    ],
    [
      'a failed schedule with no next run',
      { kind: 'schedule_failed', code: 'stock_report', slot: '2026-03-11T19:00:00Z', since: ago(HOUR), runs: 1 },
      'The run due at 02:00 failed',
      'No next run is scheduled.',
    ],
    ['one partition without a pod', { kind: 'unserved', partitions: [7] }, '1 partition has no owner', ''],
    [
      'an unregistered target',
      { kind: 'unknown_target', target: 'old:one', waiting: countOf(2) },
      'Target not registered',
      '2 jobs are waiting.',
    ],
    [
      'a target with a backlog',
      { kind: 'backlog', since: ago(12 * MINUTE), target: 'a', oldest_due_at: ago(12 * MINUTE), waiting: countOf(900) },
      'Jobs are overdue',
      '900 jobs are waiting. The oldest was due 12 min ago',
    ],
    [
      'an orphaned schedule',
      { kind: 'schedule_orphaned', code: 'gone' },
      'Orphaned schedule',
      'This schedule is enabled',
    ],
    ['a cluster without pods', { kind: 'no_pods' }, 'No live pods', 'No jobs run until a pod starts.'],
  ];

  it.each(cases)('describes %s', (_, issue, title, text) => {
    const message = describeIssue(issue, night);
    expect(message.title).toBe(title);
    expect(plain(message.text).startsWith(text)).toBe(true);
  });

  it('describes an automatically handled issue in one line', () => {
    const lines = (
      [
        {
          kind: 'target_down',
          target: 'webhook:partners',
          since: ago(12 * MINUTE),
          reason: 'ECONNREFUSED',
          waiting: countOf(318),
          next_probe_at: ago(-19_000),
        },
        { kind: 'pod_lost', pod: 'jobs-x7t4m', since: ago(5 * MINUTE) },
        { kind: 'retries', waiting: countOf(1) },
        { kind: 'rate_limited', target: 'email:customers', waiting: countOf(0) },
      ] satisfies Issue[]
    ).map((issue) => describeIssue(issue, night));
    expect(lines.map(({ subject, line }) => `${subject} ${line}`)).toEqual([
      'webhook:partners has been unreachable since 03:02. Next probe at 03:14:39; no attempts are used. 318 jobs are waiting.',
      'jobs-x7t4m stopped sending heartbeats at 03:09. Other pods take over its work.',
      '1 job failed and will be retried.',
      'email:customers is rate limited. No jobs are waiting.',
    ]);
  });

  it('uses the kind as the title of an unknown issue', () => {
    expect(describeIssue({ kind: 'moon_phase' } as never, night).title).toBe('moon phase');
  });
});
