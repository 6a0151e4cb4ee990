/** The answer of the overview, and the words of each matter: right for none, one and more than can be counted. */
import { describe, expect, it } from '@jest/globals';
import type { Count, Matter, Overview } from '../../../../src/admin/contract/index.js';
import { matterWords } from '../../../../src/console/app/messages/matters.js';
import { overviewForChat, overviewLead, overviewTitle } from '../../../../src/console/app/messages/overview.js';
import { DAY, HOUR, MINUTE, times } from '../../../../src/console/app/messages/times.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const night = times(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const some = (count: number, at_least = false): Count => ({ count, at_least });
const plain = (text: string): string => text.replaceAll('\u00a0', ' ');

const overview = (more: Partial<Overview> = {}): Overview => ({
  at: ago(0),
  needs: [],
  handled: [],
  targets: [],
  pods: [],
  partitions: [],
  last_hour: { succeeded: 3_912, failed: 0, dead: 0 },
  ...more,
});

it.each([
  [0, 'Nothing needs you.'],
  [1, 'One thing needs you.'],
  [4, 'Four things need you.'],
  [12, '12 things need you.'],
])('%i matters: %s', (needs, title) => expect(overviewTitle(needs)).toBe(title));

describe('below it', () => {
  const NO_PODS: Matter = { kind: 'no_pods' };

  it('sends people back to sleep at night, when nothing needs them', () => {
    expect(overviewLead(overview(), night)).toBe(
      'Nothing waits for long. 3,912 jobs got through in the last hour. Go back to sleep.',
    );
    expect(overviewLead(overview(), times(NOW + 8 * HOUR, '+07:00'))).not.toContain('sleep');
    expect(overviewLead(overview({ needs: [NO_PODS] }), night)).not.toContain('sleep');
    expect(overviewLead(overview(), night, NOW - HOUR)).not.toContain('sleep');
    expect(overviewLead(overview(), night, NOW + HOUR)).not.toContain('sleep'); // the clock was set since
  });

  it('says how long the oldest job has waited, those of paused targets aside', () => {
    const waiting = { waiting: some(1), running: some(0), dead: some(0) };
    const targets = [
      { name: 'a', state: 'open' as const, ...waiting, oldest_due_at: ago(4.2 * MINUTE) },
      { name: 'b', state: 'paused' as const, ...waiting, oldest_due_at: ago(DAY) },
    ];
    expect(plain(overviewLead(overview({ targets }), night))).toMatch(/^Nothing has waited for longer than 5 min\./);
  });

  it.each([
    [0, 'No job got through in the last hour.'],
    [1, '1 job got through in the last hour.'],
  ])('%i jobs: %s', (succeeded, text) => {
    const last_hour = { succeeded, failed: 0, dead: 0 };
    expect(overviewLead(overview({ needs: [NO_PODS], last_hour }), night)).toBe(text);
  });

  it('fits into a chat', () => {
    const needs: Matter[] = [
      {
        kind: 'target_paused',
        target: 'kafka:stock',
        since: ago(HOUR),
        actor: 'mara',
        reason: 'upgrade',
        waiting: some(1),
      },
    ];
    expect(overviewForChat(overview({ needs }), night, 'production')).toBe(
      [
        'production, 12 Mar 03:14: One thing needs you.',
        '- kafka:stock: Still paused by hand. mara: “upgrade”. 1 job waits.',
        '3,912 jobs got through in the last hour, 0 died.',
      ].join('\n'),
    );
  });
});

describe('a matter', () => {
  const dead = { kind: 'dead_jobs', target: 'http:invoices', since: ago(33 * MINUTE), error: '422' } as const;
  const cases: [string, Matter, string, string][] = [
    [
      'dead jobs of several causes',
      { ...dead, count: some(41), may_have_arrived: some(3), error_count: some(38) },
      '41 jobs are dead',
      '38 of them say “422”. 3 may have arrived.',
    ],
    [
      'two dead jobs of two causes',
      { ...dead, count: some(2), may_have_arrived: some(0), error_count: some(1) },
      '2 jobs are dead',
      '1 of them says “422”.',
    ],
    [
      'one dead job',
      { ...dead, count: some(1), may_have_arrived: some(0), error_count: some(1) },
      '1 job is dead',
      'The error is “422”.',
    ],
    [
      'more dead jobs than are counted',
      { ...dead, count: some(10_000, true), may_have_arrived: some(0), error_count: some(9_000) },
      '10,000+ jobs are dead',
      '9,000 of them say “422”.',
    ],
    [
      'one job that may have arrived',
      { ...dead, count: some(1), may_have_arrived: some(1), error_count: some(1) },
      '1 job may have arrived',
      'The error is “422”. Ask the receiver before you retry: it could get it twice.',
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
      'The run of 02:00 failed',
      '3 runs, the last with “ENOSPC”. The next run is tomorrow 02:00.',
    ],
    [
      'a schedule that failed for the last time',
      { kind: 'schedule_failed', code: 'stock_report', slot: '2026-03-11T19:00:00Z', since: ago(HOUR), runs: 1 },
      'The run of 02:00 failed',
      'No next run is planned.',
    ],
    ['one partition without a pod', { kind: 'unserved', partitions: [7] }, 'Nobody serves 1 partition', ''],
    [
      'a target that no pod knows',
      { kind: 'unknown_target', target: 'old:one', waiting: some(2) },
      'No pod knows this target',
      '2 jobs wait.',
    ],
    [
      'a target that is behind',
      { kind: 'backlog', target: 'a', oldest_due_at: ago(12 * MINUTE), waiting: some(900) },
      'Jobs wait too long',
      '900 jobs wait. The first should have run 12 min ago',
    ],
    [
      'a schedule that nobody has',
      { kind: 'schedule_orphaned', code: 'gone' },
      'Nobody runs it',
      'This schedule is on',
    ],
    ['no pods', { kind: 'no_pods' }, 'No pod is live', 'Nothing runs until one starts.'],
  ];

  it.each(cases)('%s', (_, matter, title, text) => {
    const words = matterWords(matter, night);
    expect(words.title).toBe(title);
    expect(plain(words.text).startsWith(text)).toBe(true);
  });

  it('that the engine deals with is one line behind its subject', () => {
    const lines = (
      [
        {
          kind: 'target_down',
          target: 'webhook:partners',
          since: ago(12 * MINUTE),
          reason: 'ECONNREFUSED',
          waiting: some(318),
          next_probe_at: ago(-19_000),
        },
        { kind: 'pod_lost', pod: 'jobs-x7t4m', since: ago(5 * MINUTE) },
        { kind: 'retries', waiting: some(1) },
        { kind: 'rate_limited', target: 'email:customers', waiting: some(0) },
      ] satisfies Matter[]
    ).map((matter) => matterWords(matter, night));
    expect(lines.map(({ subject, line }) => `${subject} ${line}`)).toEqual([
      'webhook:partners cannot be reached since 03:02. Asked again at 03:14:39; no attempt is spent. 318 jobs wait.',
      'jobs-x7t4m went silent at 03:09. The others take over its work.',
      '1 job failed and is tried again.',
      'email:customers is at its limit. Nothing waits for it.',
    ]);
  });

  it('of a newer server has at least a name', () => {
    expect(matterWords({ kind: 'moon_phase' } as never, night).title).toBe('moon phase');
  });
});
