/** Tests the texts of the job lists, the job detail page and the search. */
import { describe, expect, it } from '@jest/globals';
import type { Count, DeathClass, Job, JobDetail, Status } from '../../../../src/admin/contract/index.js';
import {
  searchVariants,
  parseFilterInput,
  noResultsText,
  commonKey,
  keySummary,
} from '../../../../src/console/app/ui_text/search.js';
import { jobHeadline, stateText } from '../../../../src/console/app/ui_text/job_detail.js';
import {
  deadTitle,
  doneTitle,
  explainFailure,
  pendingUpdateText,
  waitReasonLabels,
  runningTitle,
  waitingTitle,
  explainWait,
} from '../../../../src/console/app/ui_text/job_lists.js';
import { buildTimeline } from '../../../../src/console/app/ui_text/job_timeline.js';
import { HOUR, MINUTE, createTimeFormatter } from '../../../../src/console/app/ui_text/dates_and_durations.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = createTimeFormatter(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const countOf = (count: number, at_least = false): Count => ({ count, at_least });
const plain = (text: string): string => text.replaceAll('\u00a0', ' ');

const job = (status: Status, more: Partial<JobDetail> = {}): JobDetail => ({
  _id: '65f0b4f0a9d04e11c7a02a31',
  code: 'invoice_created',
  target: 'http:invoices',
  lane: 'fast',
  key: 'DO-1',
  order_key: 'DO-1',
  priority: 2,
  partition: 17,
  version: 7,
  dedupe_key: 'invoice:DO-1:7',
  status,
  attempts: 0,
  crashes: 0,
  run_at: ago(HOUR),
  next_run_at: ago(HOUR),
  bytes: 100,
  created_at: ago(HOUR),
  updated_at: ago(MINUTE),
  payload: {},
  ...more,
});

describe('the header of a job list', () => {
  it.each([
    [countOf(0), countOf(0), undefined, 'No dead jobs.'],
    [countOf(0), countOf(0), 'a:b', 'No dead jobs in a:b.'],
    [countOf(1), countOf(1), undefined, '1 job is dead (1 cause).'],
    [countOf(44), countOf(4), 'a:b', '44 jobs in a:b are dead (4 causes).'],
    [countOf(10_000, true), countOf(100, true), undefined, '10,000+ jobs are dead (100+ causes).'],
    [countOf(3), undefined, undefined, '3 jobs are dead.'],
    [countOf(0, true), undefined, 'a:b', 'No dead jobs in a:b (only the newest were searched).'],
  ])('describes dead jobs: %j, %j, %s: %s', (count, reasons, target, title) =>
    expect(deadTitle(count, reasons, { target })).toBe(title),
  );

  it.each([
    [countOf(0), {}, undefined, 'No waiting jobs.'],
    [countOf(1), { retry: countOf(1) }, undefined, '1 job is waiting.'],
    [
      countOf(10),
      { target_paused: countOf(6), retry: countOf(4) },
      undefined,
      '10 jobs are waiting, mostly for paused targets.',
    ],
    [countOf(10), { target_paused: countOf(5), retry: countOf(5) }, undefined, '10 jobs are waiting.'],
    [countOf(5), { retry: countOf(5) }, undefined, '5 jobs are waiting, all for a retry.'],
    [countOf(5), { retry: countOf(5) }, 'a:b', '5 jobs in a:b are waiting for a retry.'],
    [countOf(5), { due: countOf(5) }, undefined, '5 jobs are waiting.'],
    [countOf(5), { target_paused: countOf(5) }, 'a:b', '5 jobs in a:b are waiting because the target is paused.'],
  ])('describes waiting jobs: %j, %j, %s: %s', (count, reasons, target, title) =>
    expect(waitingTitle(count, reasons, { target })).toBe(title),
  );

  it('includes the active filters', () => {
    const by = { target: 'a:b', key: 'DO-1', code: 'ship' };
    expect(deadTitle(countOf(0), undefined, { key: 'DO-1' })).toBe('No dead jobs with key DO-1.');
    expect(waitingTitle(countOf(1), {}, by)).toBe('1 job in a:b with key DO-1 and code ship is waiting.');
    expect(runningTitle(countOf(0), by)).toBe('No running jobs in a:b with key DO-1 and code ship.');
    expect(doneTitle(countOf(2), { code: 'ship' })).toBe('2 completed jobs with code ship are retained.');
  });

  it('describes running and completed jobs', () => {
    expect([0, 1, 9].map((count) => runningTitle(countOf(count)))).toEqual([
      'No running jobs.',
      '1 job is running.',
      '9 jobs are running.',
    ]);
    expect([countOf(0), countOf(1), countOf(10_000, true)].map((count) => doneTitle(count))).toEqual([
      'No completed jobs are retained.',
      '1 completed job is retained.',
      '10,000+ completed jobs are retained.',
    ]);
  });

  it('labels the count of each wait reason', () => {
    const labels = (count: number): string[] =>
      waitReasonLabels({ retry: countOf(count), due: countOf(0), behind_dead: countOf(count) }).map(({ text }) => text);
    expect(labels(1)).toEqual(['waiting to retry', 'blocked by a dead job']);
    expect(labels(2)).toEqual(['waiting to retry', 'blocked by a dead job']);
    expect(waitReasonLabels({ target_paused: countOf(2) }).map(({ text }) => text)).toEqual(['in paused targets']);
    expect(waitReasonLabels({ target_paused: countOf(2) }, 'a:b').map(({ text }) => text)).toEqual([
      'because the target is paused',
    ]);
  });

  it('announces deferred updates', () => {
    expect(pendingUpdateText(countOf(44), countOf(46), '03:14:20')).toBe('2 more since 03:14:20');
    expect(pendingUpdateText(countOf(44), countOf(44), '03:14:20')).toBe('Changed since 03:14:20');
    expect(pendingUpdateText(countOf(10_000, true), countOf(10_000, true), '03:14:20')).toBe('Changed since 03:14:20');
  });
});

it.each<[DeathClass, string]>([
  ['answered', 'Not delivered.'],
  ['rejected', 'Not delivered.'],
  ['unknown', 'May have been delivered.'],
  ['timed_out', 'May have been delivered.'],
  ['taken_over', 'May have been delivered.'],
  ['lease_expired', 'May be partly done.'],
])('states the delivery status for failure class "%s": %s', (death, delivery) => {
  expect(explainFailure(death, countOf(2)).delivery).toBe(delivery);
  expect(explainFailure(death, countOf(1)).advice).not.toContain('them');
});

describe('the job detail page', () => {
  const dead = { closed_at: ago(33 * MINUTE), attempts: 6 };
  const cases: [string, JobDetail, string, string][] = [
    [
      'describes a job that failed every attempt',
      job('DEAD', { ...dead, death: { class: 'answered', error: '422' } }),
      'The invoice for DO-1 failed.',
      'Last error: “422” after 6 attempts in 27 min. Not delivered. The job stays dead until you retry or skip it.',
    ],
    [
      'describes a permanently rejected job',
      job('DEAD', { ...dead, attempts: 1, death: { class: 'rejected', error: '422' } }),
      'The invoice for DO-1 was rejected.',
      'Last error: “422”. Not delivered. The job stays dead until you retry or skip it.',
    ],
    [
      'describes a job with an unknown outcome',
      job('DEAD', { ...dead, attempts: 0, death: { class: 'unknown', error: 'no answer' } }),
      'The invoice for DO-1 may have been delivered.',
      'Last error: “no answer”. Delivery status unknown. Dead since 02:41. The job stays dead until you retry or skip it.',
    ],
    [
      'describes a job that waits for a retry',
      job('PENDING', { attempts: 2, wait_reason: 'retry', last_error: '503', next_run_at: ago(-2 * MINUTE) }),
      'The invoice for DO-1 is waiting.',
      'Waiting to retry at 03:16 after “503”. 2 attempts so far.',
    ],
    [
      'describes a job of a paused target',
      job('PENDING', { wait_reason: 'target_paused' }),
      'The invoice for DO-1 is waiting.',
      'Waiting for a paused target.',
    ],
    [
      'describes a job blocked by an older job',
      job('PENDING', { wait_reason: 'behind_key' }),
      'The invoice for DO-1 is waiting.',
      'Blocked by an older job with the same key.',
    ],
    [
      'describes a job blocked by a dead job',
      job('PENDING', { wait_reason: 'behind_dead' }),
      'The invoice for DO-1 is waiting.',
      'Blocked by a dead job with the same key. Retry or skip the dead job.',
    ],
    [
      'describes a dead job that blocks its key',
      job('DEAD', { ...dead, attempts: 1, holds_key: true, death: { class: 'rejected', error: '422' } }),
      'The invoice for DO-1 was rejected.',
      'Last error: “422”. Not delivered. The job stays dead until you retry or skip it. It blocks later jobs with the same key.',
    ],
    [
      'describes a running job',
      job('RUNNING', {
        started_at: ago(8 * MINUTE),
        claimed_by: 'jobs-1:1:3',
        progress: { at: ago(0), percent: 64.8, note: 'page 41' },
      }),
      'The invoice for DO-1 is running.',
      'Running since 03:06 on jobs-1. Progress: 64% (page 41).',
    ],
    [
      'describes a job that is being cancelled',
      job('RUNNING', { cancel_requested: { at: ago(MINUTE), actor: 'ada' } }),
      'The invoice for DO-1 is being cancelled.',
      'Cancelled by ada at 03:13. Waiting for the handler to stop.',
    ],
    [
      'describes a completed job',
      job('DONE', { closed_at: ago(MINUTE), attempts: 1 }),
      'The invoice for DO-1 succeeded.',
      'Completed at 03:13 on attempt 2.',
    ],
  ];
  it.each(cases)('%s', (_, item, title, lead) => {
    const headline = jobHeadline(item, { 'http:invoices': 'invoice' }, at);
    expect(headline.title).toBe(title);
    expect(plain(headline.lead)).toBe(lead);
  });

  it('names a job that has no display name or no key', () => {
    const titles = [
      jobHeadline(job('RUNNING'), {}, at),
      jobHeadline(job('RUNNING', { key: undefined }), {}, at),
      jobHeadline(job('RUNNING', { key: undefined }), { 'http:invoices': 'invoice' }, at),
    ].map(({ title }) => title);
    expect(titles).toEqual([
      'The http:invoices job for DO-1 is running.',
      'This http:invoices job is running.',
      'This invoice is running.',
    ]);
  });

  it('shows a generic text for an unknown wait reason', () => {
    expect(explainWait(job('PENDING', { wait_reason: 'moon' as never }), at).text).toBe('queued');
  });

  it("infers a missing wait reason from the job's fields", () => {
    const later = { next_run_at: ago(-2 * MINUTE) };
    const found = [
      job('PENDING'),
      job('PENDING', { ...later, run_at: later.next_run_at }),
      job('PENDING', later),
      job('PENDING', { ...later, attempts: 2 }),
    ];
    expect(found.map((item) => explainWait(item, at).text)).toEqual([
      'queued',
      'scheduled to start at 03:16',
      'blocked by an older job with the same key',
      'waiting to retry at 03:16',
    ]);
  });
});

describe('the job timeline', () => {
  const run = (ms: number, error = '422'): NonNullable<JobDetail['history']>[number] => {
    return { at: ago(ms), pod: 'jobs-1:1:3', ms: 100, class: 'answered', error };
  };
  const eventTexts = (item: JobDetail): string[] =>
    buildTimeline(item, at).map(({ title, note = '' }) => plain(`${title} ${note}`).trim());

  it('lists each run and the wait after it', () => {
    const timeline = buildTimeline(
      job('DEAD', {
        created_at: ago(10 * MINUTE),
        closed_at: ago(5 * MINUTE),
        attempts: 2,
        max_attempts: 2,
        actor: { name: 'lena' },
        history: [run(10 * MINUTE), run(5 * MINUTE)],
      }),
      at,
    );
    expect(timeline.map(({ title }) => title)).toEqual(['Enqueued', 'Run 1', 'Run 2', 'Dead']);
    expect(timeline.map(({ wait_ms = 0 }) => wait_ms)).toEqual([0, 5 * MINUTE, 0, 0]);
    expect(timeline[0]!.note).toBe('by lena');
    expect(timeline[3]!.note).toBe('all 2 attempts used');
  });

  it('shows how many runs are missing from the history', () => {
    const history = [run(3 * MINUTE), run(2 * MINUTE)];
    const item = job('PENDING', { attempts: 20, history, first_failure: run(50 * MINUTE), next_run_at: ago(-MINUTE) });
    expect(eventTexts(item)).toEqual([
      'Enqueued',
      'Run 1 took 100 ms on jobs-1',
      '17 more runs not retained',
      'Run 19 took 100 ms on jobs-1',
      'Run 20 took 100 ms on jobs-1',
      'Next attempt',
    ]);
  });

  it('shows a manual retry in chronological order', () => {
    const item = job('RUNNING', {
      attempts: 2,
      started_at: ago(MINUTE),
      history: [run(30 * MINUTE)],
      retried_at: ago(2 * MINUTE),
    });
    expect(eventTexts(item)).toEqual([
      'Enqueued',
      'Run 1 took 100 ms on jobs-1',
      'Retried manually',
      'Run 2 in progress',
    ]);
  });
});

describe('the search', () => {
  const jobs: Job[] = [
    job('DONE', { version: 6, closed_at: ago(11 * HOUR) }),
    job('DEAD', { death: { class: 'rejected', error: '422' }, closed_at: ago(33 * MINUTE) }),
    job('DONE', { target: 'kafka:orders' }),
    job('PENDING', { target: 'email:customers', wait_reason: 'rate_limited' }),
  ];

  it('summarizes the newest version per target, failures first', () => {
    const names = { 'http:invoices': 'invoice', 'kafka:orders': 'order' };
    expect(keySummary(jobs, names, at)).toBe(
      'The invoice was rejected, dead since 02:41; email:customers is rate limited; the order succeeded.',
    );
  });

  it('shortens the summary if a key has many targets', () => {
    const many = ['a', 'b', 'c', 'd', 'e', 'f'].map((target) =>
      job('PENDING', { target, wait_reason: 'target_paused' }),
    );
    expect(keySummary(many, {}, at)).toMatch(
      /^a is waiting.*; b is waiting.*; c is waiting.*; three others are waiting or running\.$/,
    );
  });

  it('reports the dead job that blocks newer versions', () => {
    const blocked = [
      job('PENDING', { version: 8, wait_reason: 'behind_dead' }),
      job('DEAD', { version: 7, death: { class: 'answered', error: '500' }, closed_at: ago(33 * MINUTE) }),
      job('PENDING', { version: 9, wait_reason: 'behind_dead' }),
    ];
    expect(keySummary(blocked, {}, at)).toBe('http:invoices failed, dead since 02:41.');
  });

  it('reports the dead job unless a newer version succeeded', () => {
    const dead = job('DEAD', { version: 1, death: { class: 'answered', error: '500' }, closed_at: ago(33 * MINUTE) });
    const paused = job('PENDING', { version: 2, wait_reason: 'target_paused' });
    expect(keySummary([paused, dead], {}, at)).toBe('http:invoices failed, dead since 02:41.');
    expect(keySummary([job('DONE', { version: 3 }), dead], {}, at)).toBe('http:invoices succeeded.');
  });

  it('detects whether all results have the same key', () => {
    expect(commonKey(jobs)).toBe('DO-1');
    expect(commonKey([...jobs, job('DONE', { key: 'DO-2' })])).toBeUndefined();
    expect(commonKey([])).toBeUndefined();
  });

  it('rules out a waiting job only if all waiting jobs were searched', () => {
    expect(noResultsText('DO-1', {})).toBe('No waiting, running or dead jobs match “DO-1”.');
    expect(noResultsText('DO-1', { only_newest: 10_000 })).toBe(
      'No match for “DO-1” in running jobs, dead jobs or the newest 10,000 waiting jobs.',
    );
  });

  it('treats input as a target if one has that name, and otherwise as a key', () => {
    expect(parseFilterInput('HTTP:invoices', ['http:invoices'])).toEqual({ target: 'http:invoices' });
    expect(parseFilterInput('DO-1', ['http:invoices'])).toEqual({ key: 'DO-1' });
    expect(parseFilterInput('2', ['crm_v2'])).toEqual({ key: '2' });
  });

  it.each([
    ['DO-1', ['DO-1']],
    ['#do-1,', ['#do-1,', 'do-1', 'DO-1']],
    ['„DO-1“.', ['„DO-1“.', 'DO-1']],
    ['#', ['#']],
  ])('tries the text as typed, without punctuation, and in upper case: %s', (text, forms) =>
    expect(searchVariants(text)).toEqual(forms),
  );

  it('shows the status of each job', () => {
    expect(jobs.map((item) => stateText(item, at))).toEqual([
      'done yesterday 16:14',
      'rejected, dead since 02:41',
      'done 03:13',
      'rate limited',
    ]);
  });
});
