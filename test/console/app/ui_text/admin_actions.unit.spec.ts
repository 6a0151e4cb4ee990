/** Tests the texts for admin actions: confirmations, results, errors and audit entries. */
import { describe, expect, it } from '@jest/globals';
import type { AuditEntry, Target } from '../../../../src/admin/contract/index.js';
import { auditParts, auditTitle, dayTitle } from '../../../../src/console/app/ui_text/audit.js';
import { cancelChecks, cancelResultMessage } from '../../../../src/console/app/ui_text/cancel_jobs.js';
import { selectedText, waitingName } from '../../../../src/console/app/ui_text/job_lists.js';
import { describeActionError } from '../../../../src/console/app/ui_text/action_errors.js';
import {
  totalJobs,
  outcomeText,
  skipResultMessage,
  retryChecks,
  retryProgressMessage,
} from '../../../../src/console/app/ui_text/retry_jobs.js';
import { DAY, HOUR, createTimeFormatter } from '../../../../src/console/app/ui_text/dates_and_durations.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = createTimeFormatter(NOW, '+07:00');
const countOf = (count: number, at_least = false): { count: number; at_least: boolean } => ({ count, at_least });

describe('the retry dialog', () => {
  const NONE = countOf(0);
  const target = (more: Partial<Target>): Target => ({
    name: 'http:invoices',
    known: true,
    state: 'open',
    counts: { DEAD: NONE, PENDING: NONE, RUNNING: NONE, DONE: NONE },
    last_hour: { enqueued: 0, succeeded: 0, failed: 0, dead: 0 },
    ...more,
  });
  const texts = (facts: Omit<Parameters<typeof retryChecks>[0], 'now'>): string[] =>
    retryChecks({ ...facts, now: NOW }).map(({ text }) => text);

  it('rules out duplicates only for an at-most-once target', () => {
    const once = target({ delivery_mode: 'at_most_once' });
    expect(texts({ total: countOf(38), maybe_delivered: NONE, target: once })).toEqual([
      'No risk of duplicates: the receiver rejected every attempt.',
    ]);
    expect(texts({ total: countOf(38), maybe_delivered: NONE })).toEqual(['The receiver rejected the last attempt.']);
  });

  it.each([
    [1, 1, 'This job may already have been delivered. Check the receiver first: a retry may duplicate it.'],
    [2, 2, 'These jobs may already have been delivered. Check the receiver first: a retry may duplicate them.'],
    [41, 3, '3 of them may already have been delivered. Check the receiver first: a retry may duplicate them.'],
  ])('requires an acknowledgement for %i jobs if %i may have been delivered', (total, maybe_delivered, text) => {
    const [check] = retryChecks({ total: countOf(total), maybe_delivered: countOf(maybe_delivered), now: NOW });
    expect(check).toMatchObject({ text, warning: true });
    expect(check!.confirm).toBeDefined();
  });

  it('warns about newer versions and reports the state of the target', () => {
    const facts = {
      total: countOf(38),
      maybe_delivered: NONE,
      newer: { count: 1, checked: 38, keyed: true, more: false, died_at: NOW - HOUR },
    };
    const healthy = target({ last_hour: { enqueued: 80, succeeded: 71, failed: 0, dead: 0 } });
    expect(texts({ ...facts, target: healthy }).slice(1)).toEqual([
      'A newer version was already sent for 1 job. A retry delivers the older version out of order.',
      'The target is working: 71 jobs succeeded in the last hour.',
    ]);
    expect(texts({ ...facts, newer: { ...facts.newer, count: 3, checked: 20 } })[1]).toMatch(
      /^A newer version was already sent for 3 of the newest 20 jobs/,
    );
    const unseen = { ...facts, newer: { ...facts.newer, count: 0 }, target: healthy };
    expect(texts(unseen)[1]).toContain('A newer version of the same key may have been sent.');
    const kept = { max_in_flight: 1, max_attempts: 6, retry_delays_ms: [], timeout_ms: 1, keep_done_ms: DAY };
    const keeps = { ...unseen, target: { ...healthy, settings: kept } };
    expect(texts(keeps)).toHaveLength(2);
    // In three cases, the console cannot tell whether a newer version of a job was sent:
    // - The finished jobs may already be deleted (`keep_done_ms`).
    // - Only some of the selected jobs were checked.
    // - The search result was truncated.
    for (const gap of [{ died_at: NOW - 2 * DAY }, { checked: 20 }, { more: true }]) {
      expect(texts({ ...keeps, newer: { ...unseen.newer, ...gap } })[1]).toContain('may have been sent');
    }
    const mixed = target({ last_hour: { enqueued: 80, succeeded: 71, failed: 4, dead: 2 } });
    expect(texts({ ...facts, newer: undefined, target: mixed })[1]).toContain('71 jobs succeeded and 6 failed');
    expect(texts({ ...facts, newer: undefined, target: target({ state: 'paused' }) })[1]).toContain(
      'is paused: the jobs will wait',
    );
    const paused = target({ state: 'paused', since: new Date(NOW - 60_000).toISOString() });
    expect(texts({ total: countOf(1), maybe_delivered: NONE, target: paused })[1]).toContain(
      'is paused: the job will wait until',
    );
    const justNow = target({ state: 'paused', since: new Date(NOW - 12_000).toISOString() });
    expect(texts({ total: countOf(1), maybe_delivered: NONE, target: justNow })[1]).toContain(
      'some jobs may still be sent',
    );
    const broken = target({ last_hour: { enqueued: 80, succeeded: 0, failed: 12, dead: 2 } });
    expect(texts({ ...facts, newer: undefined, target: broken })[1]).toContain('Check that the cause is fixed.');
    expect(texts({ ...facts, newer: undefined, target: target({}) })).toHaveLength(1);
  });
});

it.each([
  [
    { done: 0, waiting: 5, running: 0, dead: 0, removed: 0, gone: 0 },
    'Retried 5 jobs.',
    '0 succeeded · 5 in progress · 0 dead again',
    false,
    false,
  ],
  [
    { done: 3, waiting: 1, running: 1, dead: 0, removed: 0, gone: 0 },
    'Retried 5 jobs.',
    '3 succeeded · 2 in progress · 0 dead again',
    false,
    false,
  ],
  [
    { done: 5, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 },
    'All 5 succeeded.',
    '5 succeeded · 0 dead again',
    true,
    true,
  ],
  [
    { done: 1, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 },
    'The job succeeded.',
    '1 succeeded · 0 dead again',
    true,
    true,
  ],
  [
    { done: 3, waiting: 0, running: 0, dead: 2, removed: 0, gone: 0 },
    '3 of 5 succeeded.',
    '3 succeeded · 2 dead again',
    true,
    false,
  ],
  [
    { done: 0, waiting: 0, running: 0, dead: 5, removed: 0, gone: 0 },
    'All 5 failed again.',
    '0 succeeded · 5 dead again',
    true,
    false,
  ],
  [
    { done: 0, waiting: 0, running: 0, dead: 1, removed: 0, gone: 0 },
    'The job failed again.',
    '0 succeeded · 1 dead again',
    true,
    false,
  ],
])('describes the retry outcome %j', (outcome, title, text, finished, success) =>
  expect(retryProgressMessage(outcome, totalJobs(outcome))).toEqual({
    title,
    text,
    finished,
    success,
  }),
);

describe('the confirmation dialog for a selection', () => {
  const selected = (count: number, name: string, filter?: object) => ({
    ...countOf(count),
    name,
    seen_at: NOW,
    filter,
  });

  it('describes the selection and its cutoff time', () => {
    expect(selectedText([selected(38, '“422” in a:b', {})], at)).toBe(
      '“422” in a:b, failed before 03:14:20. Jobs that fail later are not affected.',
    );
    expect(selectedText([selected(1, 'DO-1 in a:b')], at)).toBe('DO-1 in a:b.');
    expect(selectedText([selected(1, 'DO-1 in a:b'), selected(1, 'DO-2 in a:b')], at)).toBe('The 2 jobs you selected.');
    const name = waitingName({ target: 'a:b', key: 'DO-1' });
    expect(selectedText([selected(10_000, name, {})], at, 'waiting')).toBe(
      'All jobs in a:b with key DO-1 that were waiting at 03:14:20. Jobs enqueued later are not affected.',
    );
  });

  it.each([
    [undefined, 'Counting jobs…'],
    [countOf(0), 'None of these jobs is still waiting.'],
    [countOf(0, true), 'The scan reached its limit without a match. Select the jobs individually.'],
    [countOf(1), 'The job will be deleted permanently and will not run.'],
    [countOf(10_000, true), 'The jobs will be deleted permanently and will not run.'],
  ])('explains cancelling %j waiting jobs: %s', (waiting, text) =>
    expect(cancelChecks(waiting, undefined)[0]!.text).toBe(text),
  );

  it.each([
    ['open', 'To delay them instead, pause a:b.'],
    ['paused', 'a:b is paused, so you can also leave them waiting.'],
  ] as const)('suggests an alternative to cancelling when the target is %s', (state, text) =>
    expect(cancelChecks(countOf(2), { name: 'a:b', state }).at(-1)!.text).toBe(text),
  );
});

it.each([
  [1, 0, 0, 'Cancelled 1 job.', ''],
  [1_204, 0, 2, 'Cancelled 1,204 jobs.', '2 were in flight and not cancelled'],
  [1_204, 1, 1, 'Cancelled 1,204 jobs.', '2 were in flight and not cancelled, 1 still waiting'],
  [0, 1, 0, 'Cancelled 0 jobs.', '1 was in flight and not cancelled, now finished'],
])(
  'reports %i cancelled jobs with %i finished and %i unfinished in-flight jobs: %s %s',
  (count, done, waiting, title, text) =>
    expect(cancelResultMessage({ done, waiting, running: 0, dead: 0, removed: 0, gone: 0 }, count)).toMatchObject({
      title,
      text,
      finished: waiting === 0,
    }),
);

it.each([
  [0, countOf(12), '12 others still waiting'],
  [0, countOf(1), '1 other still waiting'],
  [0, countOf(10_000, true), '10,000+ others still waiting'],
  [0, countOf(0, true), 'others may still be waiting'],
  [2, countOf(12), '2 were in flight and not cancelled · 12 others still waiting'],
])('reports an incomplete cancel with %i in flight and %j remaining', (waiting, remaining, text) => {
  const outcome = { done: 0, waiting, running: 0, dead: 0, removed: 0, gone: 0 };
  expect(cancelResultMessage(outcome, 0, remaining).text).toBe(text);
});

it('formats a retry outcome as a short phrase for the audit log', () => {
  const none = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };
  expect(outcomeText({ ...none, done: 5 }, 5)).toBe('all 5 succeeded');
  expect(outcomeText({ ...none, waiting: 2, done: 3 }, 5)).toBe('3 succeeded · 2 in progress · 0 dead again');
  expect(outcomeText({ ...none, gone: 1 }, 1)).toContain('1 not found (delivered, expired or deleted)');
  expect(outcomeText({ ...none, done: 100 }, 412)).toBe('First 100: 100 succeeded · 0 dead again');
});

it.each([
  [{ removed: 1 }, 0, 'The job was deleted.', '0 succeeded · 0 dead again · 1 deleted'],
  [{ done: 2, removed: 1 }, 0, '2 of 3 succeeded.', '2 succeeded · 0 dead again · 1 deleted'],
  [
    { done: 2 },
    1,
    'All 2 succeeded.',
    '2 succeeded · 0 dead again · 1 excluded: changed or failed again since you selected it',
  ],
  [{ gone: 1 }, 0, 'The job finished.', '0 succeeded · 0 dead again · 1 not found (delivered, expired or deleted)'],
  [
    { done: 2, gone: 1 },
    0,
    'All 3 finished.',
    '2 succeeded · 0 dead again · 1 not found (delivered, expired or deleted)',
  ],
])('reports a retry with concurrent changes: %j, %i excluded', (more, missed, title, text) => {
  const outcome = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0, ...more };
  expect(
    retryProgressMessage(outcome, totalJobs(outcome), { missed, late: countOf(0), slow: countOf(0) }),
  ).toMatchObject({
    title,
    text,
  });
});

it.each([
  [{ late: countOf(1) }, '1 past the start deadline: skip it'],
  [{ late: countOf(2_000) }, '2,000 past the start deadline: skip them'],
  [{ late: countOf(10_000, true) }, '10,000+ past the start deadline: skip them'],
  [{ slow: countOf(1) }, '1 excluded: would miss the start deadline at this rate'],
  [{ slow: countOf(9_000) }, '9,000 excluded: would miss the start deadline at this rate'],
])('reports jobs that a retry excluded because of their deadline: %j', (left, text) => {
  const outcome = { done: 2, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };
  const message = retryProgressMessage(outcome, 2, { missed: 0, late: countOf(0), slow: countOf(0), ...left });
  expect(message.text).toBe(`2 succeeded · 0 dead again · ${text}`);
});

it('reports jobs that a skip excluded because of a concurrent change', () => {
  expect(skipResultMessage(12, 0)).toEqual({ title: 'Skipped 12 jobs.', text: '' });
  expect(skipResultMessage(10, 2).text).toBe('2 excluded: changed or failed again since you selected them.');
});

it('reports how many jobs were changed before an error', () => {
  const error = { status: 503, code: 'unavailable', message: '', outcome_unknown: false };
  expect(describeActionError(error).text).toContain('Nothing was changed; try again');
  expect(describeActionError({ ...error, done: 1 }).final).toBe(true);
  expect(describeActionError({ ...error, done: 1 }).text).toContain('1 job was changed before the error; try again');
});

it('states that the outcome of a large retry covers only the first jobs', () => {
  const message = retryProgressMessage({ done: 18, waiting: 0, running: 0, dead: 2, removed: 0, gone: 0 }, 400);
  expect(message).toMatchObject({
    title: 'Retried 400 jobs.',
    text: 'First 20: 18 succeeded · 2 dead again',
    success: false,
  });
});

it.each([
  [409, 'invalid_status', false, 'The state has changed.', true],
  [409, 'behind_key', false, 'The job is blocked.', true],
  [409, 'in_flight', false, 'The job is in flight.', true],
  [404, 'not_found', false, 'Not found.', true],
  [403, 'forbidden', false, 'Permission denied.', true],
  [401, 'unauthorized', false, 'You are no longer signed in.', true],
  [503, 'unavailable', false, 'Service unavailable.', false],
  [503, 'commit_unknown', true, 'The action may have been applied.', true],
  [0, 'lost', true, 'The action may have been applied.', true],
  [400, 'invalid_input', false, 'Request failed.', false],
])(
  'describes the error %i %s and whether the action can be repeated',
  (status, code, outcome_unknown, title, final) => {
    expect(describeActionError({ status, code, outcome_unknown, message: 'because' })).toMatchObject({ title, final });
  },
);

describe('the audit log', () => {
  const entry = (action: string, more: Partial<AuditEntry> = {}): AuditEntry => {
    return {
      _id: '1',
      at: new Date(NOW - 2 * HOUR).toISOString(),
      actor: 'mara',
      action,
      subject: 'x:y',
      count: 1,
      ...more,
    };
  };
  const sentence = (item: AuditEntry): string =>
    auditParts(item)
      .map((part) => (typeof part === 'string' ? part : Object.values(part).join('')))
      .join('');

  it.each<[string, AuditEntry]>([
    ['retried 412 dead jobs in x:y', entry('jobs.retry', { count: 412, subject: '{"target":"x:y"}' })],
    ['cancelled 4 waiting jobs in x:y', entry('jobs.cancel', { count: 4, subject: '{"target":"x:y","to":"2026"}' })],
    ['skipped 1 dead job in x:y with “422”', entry('jobs.skip', { subject: '{"target":"x:y","error":"422"}' })],
    [
      'retried 2 dead jobs in a:b',
      entry('jobs.retry', {
        count: 2,
        subject: '{"ids":[]}',
        jobs: [{ code: 'ship', dedupe_key: 'ship:1', version: 1, status: 'DEAD', _id: '1', target: 'a:b' }],
      }),
    ],
    [
      'skipped a job in x:y with key DO-1',
      entry('job.skip', {
        subject: '65f0',
        jobs: [
          { code: 'ship', dedupe_key: 'ship:1', version: 1, status: 'DEAD', _id: '1', target: 'x:y', key: 'DO-1' },
        ],
      }),
    ],
    ['retried the job 65f0', entry('job.retry', { subject: '65f0' })],
    ['paused x:y', entry('target.pause')],
    [
      'overrode the cron expression of x:y to run every day at 09:00',
      entry('schedule.override', { detail: '0 9 * * *' }),
    ],
    ['drained x:y', entry('pod.quiet')],
    ['moved house x:y (3)', entry('moved.house', { count: 3 })],
  ])('%s', (text, item) => expect(sentence(item)).toBe(text));

  it('shows the last change in the headline', () => {
    expect(auditTitle([entry('target.pause')], at)).toBe('The last change was at 01:14, by mara.');
    expect(auditTitle([entry('target.pause', { at: new Date(NOW - DAY).toISOString() })], at)).toBe(
      'The last change was yesterday 03:14, by mara.',
    );
    expect(auditTitle([], at)).toBe('No changes recorded yet.');
  });

  it('formats day headings', () => {
    const days = [0, DAY, 2 * DAY].map((ms) => dayTitle(new Date(NOW - ms).toISOString(), at));
    expect(days).toEqual(['Today', 'Yesterday', '10 Mar']);
  });
});
