/** Lists of jobs and single ones, in words. */
import { describe, expect, it } from '@jest/globals';
import type { Count, DeathClass, Job, JobDetail, Status } from '../../../../src/admin/contract/index.js';
import { formsOf, narrowBy, nothingText, oneStory, storyText } from '../../../../src/console/app/messages/find.js';
import { jobHeadline, stateText } from '../../../../src/console/app/messages/job.js';
import {
  deadTitle,
  doneTitle,
  fateOf,
  newText,
  reasonWords,
  runningTitle,
  waitingTitle,
  whyItWaits,
} from '../../../../src/console/app/messages/jobs.js';
import { roadOf } from '../../../../src/console/app/messages/road.js';
import { HOUR, MINUTE, times } from '../../../../src/console/app/messages/times.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = times(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const some = (count: number, at_least = false): Count => ({ count, at_least });
const plain = (text: string): string => text.replaceAll('\u00a0', ' ');

const job = (status: Status, more: Partial<JobDetail> = {}): JobDetail => ({
  _id: '65f0b4f0a9d04e11c7a02a31',
  code: 'invoice_created',
  target: 'http:invoices',
  lane: 'fast',
  key: 'DO-1',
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

describe('the title of a list', () => {
  it.each([
    [some(0), some(0), undefined, 'No job is dead.'],
    [some(0), some(0), 'a:b', 'No job of a:b is dead.'],
    [some(1), some(1), undefined, '1 job is dead, for 1 reason.'],
    [some(44), some(4), 'a:b', '44 jobs of a:b are dead, for 4 reasons.'],
    [some(10_000, true), some(100, true), undefined, '10,000+ jobs are dead, for 100+ reasons.'],
    [some(3), undefined, undefined, '3 jobs are dead.'],
    [some(0, true), undefined, 'a:b', 'No job of a:b is dead among the newest ones.'],
  ])('of dead jobs: %j, %j, %s: %s', (count, reasons, target, title) =>
    expect(deadTitle(count, reasons, { target })).toBe(title),
  );

  it.each([
    [some(0), {}, undefined, 'No job waits.'],
    [some(1), { retry: some(1) }, undefined, '1 job waits.'],
    [some(10), { target_paused: some(6), retry: some(4) }, undefined, '10 jobs wait, most of them for paused targets.'],
    [some(10), { target_paused: some(5), retry: some(5) }, undefined, '10 jobs wait.'],
    [some(5), { retry: some(5) }, undefined, '5 jobs wait, all of them for their next try.'],
    [some(5), { retry: some(5) }, 'a:b', '5 jobs of a:b wait for their next try.'],
    [some(5), { due: some(5) }, undefined, '5 jobs wait.'],
    [some(5), { target_paused: some(5) }, 'a:b', '5 jobs of a:b wait while it is paused.'],
  ])('of waiting jobs: %j, %j, %s: %s', (count, reasons, target, title) =>
    expect(waitingTitle(count, reasons, { target })).toBe(title),
  );

  it('tells what the list was narrowed by', () => {
    const by = { target: 'a:b', key: 'DO-1', code: 'ship' };
    expect(deadTitle(some(0), undefined, { key: 'DO-1' })).toBe('No job with the key DO-1 is dead.');
    expect(waitingTitle(some(1), {}, by)).toBe('1 job of a:b with the key DO-1 and the code ship waits.');
    expect(runningTitle(some(0), by)).toBe('No job of a:b with the key DO-1 and the code ship runs right now.');
    expect(doneTitle(some(2), { code: 'ship' })).toBe('2 finished jobs with the code ship are still kept.');
  });

  it('of all others', () => {
    expect([0, 1, 9].map((count) => runningTitle(some(count)))).toEqual([
      'No job runs right now.',
      '1 job runs.',
      '9 jobs run.',
    ]);
    expect([some(0), some(1), some(10_000, true)].map((count) => doneTitle(count))).toEqual([
      'No finished job is kept.',
      '1 finished job is still kept.',
      '10,000+ finished jobs are still kept.',
    ]);
  });

  it('is followed by how many wait for what, one or many', () => {
    const words = (count: number): string[] =>
      reasonWords({ retry: some(count), due: some(0), behind_dead: some(count) }).map(({ text }) => text);
    expect(words(1)).toEqual(['tries again', 'behind a dead one of its key']);
    expect(words(2)).toEqual(['try again', 'behind a dead one of their key']);
    expect(reasonWords({ target_paused: some(2) }).map(({ text }) => text)).toEqual(['for paused targets']);
    expect(reasonWords({ target_paused: some(2) }, 'a:b').map(({ text }) => text)).toEqual(['while it is paused']);
  });

  it('is followed by what is new, without moving it', () => {
    expect(newText(some(44), some(46), '03:14:20')).toBe('2 more since 03:14:20');
    expect(newText(some(44), some(44), '03:14:20')).toBe('Changed since 03:14:20');
    expect(newText(some(10_000, true), some(10_000, true), '03:14:20')).toBe('Changed since 03:14:20');
  });
});

it.each<[DeathClass, string]>([
  ['answered', 'Not delivered.'],
  ['rejected', 'Not delivered.'],
  ['unknown', 'May have arrived.'],
  ['timed_out', 'May have arrived.'],
  ['taken_over', 'May have arrived.'],
  ['lease_expired', 'May be half done.'],
])('a job that died of "%s": %s', (death, arrived) => {
  expect(fateOf(death, some(2)).arrived).toBe(arrived);
  expect(fateOf(death, some(1)).advice).not.toContain('them');
});

describe('one job', () => {
  const dead = { closed_at: ago(33 * MINUTE), attempts: 6 };
  const cases: [string, JobDetail, string, string][] = [
    [
      'refused again and again',
      job('DEAD', { ...dead, death: { class: 'answered', error: '422' } }),
      'The invoice for DO-1 failed.',
      'The last word was “422” after 6 tries within 27 min. Not delivered, and nothing runs it again until somebody decides.',
    ],
    [
      'refused for good',
      job('DEAD', { ...dead, attempts: 1, death: { class: 'rejected', error: '422' } }),
      'The invoice for DO-1 was refused.',
      'The last word was “422”. Not delivered, and nothing runs it again until somebody decides.',
    ],
    [
      'sent without an answer',
      job('DEAD', { ...dead, attempts: 0, death: { class: 'unknown', error: 'no answer' } }),
      'The invoice for DO-1 may have arrived.',
      'The last word was “no answer”. Nobody knows whether the receiver has it. It is dead since 02:41, and nothing runs it again until somebody decides.',
    ],
    [
      'waits for its next try',
      job('PENDING', { attempts: 2, wait_reason: 'retry', last_error: '503', next_run_at: ago(-2 * MINUTE) }),
      'The invoice for DO-1 waits.',
      'It tries again at 03:16, after “503”. It was tried 2 times so far.',
    ],
    [
      'waits for its target',
      job('PENDING', { wait_reason: 'target_paused' }),
      'The invoice for DO-1 waits.',
      'Its target is paused.',
    ],
    [
      'waits for another',
      job('PENDING', { wait_reason: 'behind_key' }),
      'The invoice for DO-1 waits.',
      'It waits behind an older job of its key.',
    ],
    [
      'waits for a dead one',
      job('PENDING', { wait_reason: 'behind_dead' }),
      'The invoice for DO-1 waits.',
      'It waits behind a dead job of its key. Retry or remove that one.',
    ],
    [
      'is dead, and holds up others',
      job('DEAD', { ...dead, attempts: 1, holds_key: true, death: { class: 'rejected', error: '422' } }),
      'The invoice for DO-1 was refused.',
      'The last word was “422”. Not delivered, and nothing runs it again until somebody decides. Later jobs of its key wait until then.',
    ],
    [
      'runs',
      job('RUNNING', {
        started_at: ago(8 * MINUTE),
        claimed_by: 'jobs-1:1:3',
        progress: { percent: 64.8, note: 'page 41' },
      }),
      'The invoice for DO-1 runs.',
      'It runs since 03:06 on jobs-1. It is at 64 %: page 41.',
    ],
    [
      'is being cancelled',
      job('RUNNING', { cancel_requested: { at: ago(MINUTE), actor: 'ada' } }),
      'The invoice for DO-1 is told to stop.',
      'ada cancelled it at 03:13; its handler was told to stop.',
    ],
    [
      'is done',
      job('DONE', { closed_at: ago(MINUTE), attempts: 1 }),
      'The invoice for DO-1 is done.',
      'It ended well at 03:13, at try 2.',
    ],
  ];
  it.each(cases)('%s', (_, one, title, lead) => {
    const said = jobHeadline(one, { 'http:invoices': 'invoice' }, at);
    expect(said.title).toBe(title);
    expect(plain(said.lead)).toBe(lead);
  });

  it('is called by what there is', () => {
    const titles = [
      jobHeadline(job('RUNNING'), {}, at),
      jobHeadline(job('RUNNING', { key: undefined }), {}, at),
      jobHeadline(job('RUNNING', { key: undefined }), { 'http:invoices': 'invoice' }, at),
    ].map(({ title }) => title);
    expect(titles).toEqual([
      'The http:invoices job for DO-1 runs.',
      'This http:invoices job runs.',
      'This invoice runs.',
    ]);
  });

  it('has a reason for waiting that this page does not know yet', () => {
    expect(whyItWaits(job('PENDING', { wait_reason: 'moon' as never }), at).text).toBe('waits for its turn');
  });

  it('that was found without its reason for waiting says what its row tells', () => {
    const later = { next_run_at: ago(-2 * MINUTE) };
    const found = [
      job('PENDING'),
      job('PENDING', { ...later, run_at: later.next_run_at }),
      job('PENDING', later),
      job('PENDING', { ...later, attempts: 2 }),
    ];
    expect(found.map((one) => whyItWaits(one, at).text)).toEqual([
      'waits for its turn',
      'was asked to start at 03:16',
      'behind an older job of its key',
      'tries again at 03:16',
    ]);
  });
});

describe('the road of a job', () => {
  const run = (ms: number, error = '422'): NonNullable<JobDetail['history']>[number] => {
    return { at: ago(ms), pod: 'jobs-1:1:3', ms: 100, class: 'answered', error };
  };
  const said = (one: JobDetail): string[] =>
    roadOf(one, at).map(({ title, small = '' }) => plain(`${title} ${small}`).trim());

  it('tells each run, and how long it waited for the next', () => {
    const road = roadOf(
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
    expect(road.map(({ title }) => title)).toEqual(['Enqueued', 'Run 1', 'Run 2', 'Dead']);
    expect(road.map(({ wait_ms = 0 }) => wait_ms)).toEqual([0, 5 * MINUTE, 0, 0]);
    expect(road[0]!.small).toBe('by lena');
    expect(road[3]!.small).toBe('all 2 attempts are used up');
  });

  it('says how many runs are not kept', () => {
    const history = [run(3 * MINUTE), run(2 * MINUTE)];
    const one = job('PENDING', { attempts: 20, history, first_failure: run(50 * MINUTE), next_run_at: ago(-MINUTE) });
    expect(said(one)).toEqual([
      'Enqueued',
      'Run 1 after 100 ms on jobs-1',
      '17 more runs not kept',
      'Run 19 after 100 ms on jobs-1',
      'Run 20 after 100 ms on jobs-1',
      'Next try',
    ]);
  });

  it('shows who retried it, where it was', () => {
    const one = job('RUNNING', {
      attempts: 2,
      started_at: ago(MINUTE),
      history: [run(30 * MINUTE)],
      retried_at: ago(2 * MINUTE),
    });
    expect(said(one)).toEqual(['Enqueued', 'Run 1 after 100 ms on jobs-1', 'Retried by hand', 'Run 2 under way']);
  });
});

describe('what support asks', () => {
  const jobs: Job[] = [
    job('DONE', { version: 6, closed_at: ago(11 * HOUR) }),
    job('DEAD', { death: { class: 'rejected', error: '422' }, closed_at: ago(33 * MINUTE) }),
    job('DONE', { target: 'kafka:orders' }),
    job('PENDING', { target: 'email:customers', wait_reason: 'rate_limited' }),
  ];

  it('is answered by the newest version of each, trouble first', () => {
    const names = { 'http:invoices': 'invoice', 'kafka:orders': 'order' };
    expect(storyText(jobs, names, at)).toBe(
      'The invoice was refused, dead since 02:41; email:customers waits: its target is at its limit; the order went through.',
    );
  });

  it('is short, however many targets an order has', () => {
    const many = ['a', 'b', 'c', 'd', 'e', 'f'].map((target) =>
      job('PENDING', { target, wait_reason: 'target_paused' }),
    );
    expect(storyText(many, {}, at)).toMatch(/^a waits.*; b waits.*; c waits.*; three others wait or run\.$/);
  });

  it('tells of the dead job that newer ones wait for', () => {
    const held = [
      job('PENDING', { version: 8, wait_reason: 'behind_dead' }),
      job('DEAD', { version: 7, death: { class: 'answered', error: '500' }, closed_at: ago(33 * MINUTE) }),
      job('PENDING', { version: 9, wait_reason: 'behind_dead' }),
    ];
    expect(storyText(held, {}, at)).toBe('http:invoices failed, dead since 02:41.');
  });

  it('names the dead job whatever a newer one waits for, unless a newer one went through', () => {
    const dead = job('DEAD', { version: 1, death: { class: 'answered', error: '500' }, closed_at: ago(33 * MINUTE) });
    const paused = job('PENDING', { version: 2, wait_reason: 'target_paused' });
    expect(storyText([paused, dead], {}, at)).toBe('http:invoices failed, dead since 02:41.');
    expect(storyText([job('DONE', { version: 3 }), dead], {}, at)).toBe('http:invoices went through.');
  });

  it('is one story when all have one key', () => {
    expect(oneStory(jobs)).toBe('DO-1');
    expect(oneStory([...jobs, job('DONE', { key: 'DO-2' })])).toBeUndefined();
    expect(oneStory([])).toBeUndefined();
  });

  it('is said not to wait only if all that wait was looked at', () => {
    expect(nothingText('DO-1', {})).toBe('Nothing waits, runs or is dead under “DO-1”.');
    expect(nothingText('DO-1', { only_newest: 10_000 })).toBe(
      'Nothing runs or is dead under “DO-1”, nor is it among the newest 10,000 that wait.',
    );
  });

  it('is a target where there is one of that name, or else a key', () => {
    expect(narrowBy('HTTP:invoices', ['http:invoices'])).toEqual({ target: 'http:invoices' });
    expect(narrowBy('DO-1', ['http:invoices'])).toEqual({ key: 'DO-1' });
    expect(narrowBy('2', ['crm_v2'])).toEqual({ key: '2' });
  });

  it.each([
    ['DO-1', ['DO-1']],
    ['#do-1,', ['#do-1,', 'do-1', 'DO-1']],
    ['„DO-1“.', ['„DO-1“.', 'DO-1']],
    ['#', ['#']],
  ])('is asked for as it was typed, then without what stands around it, then in capitals: %s', (text, forms) =>
    expect(formsOf(text)).toEqual(forms),
  );

  it('tells the state of each', () => {
    expect(jobs.map((one) => stateText(one, at))).toEqual([
      'done yesterday 16:14',
      'refused, dead since 02:41',
      'done 03:13',
      'its target is at its limit',
    ]);
  });
});
