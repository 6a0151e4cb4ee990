/** What is said before a change, when it was refused, after it, and in the audit. */
import { describe, expect, it } from '@jest/globals';
import type { AuditRow, Target } from '../../../../src/admin/contract/index.js';
import { auditParts, auditTitle, dayTitle } from '../../../../src/console/app/messages/audit.js';
import { cancelChecks, cancelledWords } from '../../../../src/console/app/messages/cancel.js';
import { selectedText, waitingName } from '../../../../src/console/app/messages/jobs.js';
import { refusalOf } from '../../../../src/console/app/messages/refusal.js';
import { jobsOf, outcomeText, removedWords, retryChecks, watchWords } from '../../../../src/console/app/messages/retry.js';
import { DAY, HOUR, times } from '../../../../src/console/app/messages/times.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = times(NOW, '+07:00');
const some = (count: number, at_least = false): { count: number; at_least: boolean } => ({ count, at_least });

describe('before a retry', () => {
  const NONE = some(0);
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

  it('says that nothing can arrive twice, where that is so', () => {
    const once = target({ delivery_mode: 'at_most_once' });
    expect(texts({ total: some(38), doubtful: NONE, target: once })).toEqual([
      'Nothing can arrive twice: the receiver said no to every try.',
    ]);
    expect(texts({ total: some(38), doubtful: NONE })).toEqual(['The receiver said no to the last try.']);
  });

  it.each([
    [1, 1, 'It may have arrived already. Ask the receiver first: it could get it twice.'],
    [2, 2, 'They may have arrived already. Ask the receiver first: it could get them twice.'],
    [41, 3, '3 of them may have arrived already. Ask the receiver first: it could get them twice.'],
  ])('of %i jobs, %i of them in doubt, wants a tick', (total, doubtful, text) => {
    const [check] = retryChecks({ total: some(total), doubtful: some(doubtful), now: NOW });
    expect(check).toMatchObject({ text, careful: true });
    expect(check!.confirm).toBeDefined();
  });

  it('names newer versions, and whether the target works', () => {
    const facts = {
      total: some(38),
      doubtful: NONE,
      newer: { count: 1, looked: 38, keyed: true, more: false, died_at: NOW - HOUR },
    };
    const works = target({ last_hour: { enqueued: 80, succeeded: 71, failed: 0, dead: 0 } });
    expect(texts({ ...facts, target: works }).slice(1)).toEqual([
      '1 has a newer version of its key. The receiver gets the older one after it.',
      'Others get through: 71 jobs in the last hour.',
    ]);
    expect(texts({ ...facts, newer: { ...facts.newer, count: 3, looked: 20 } })[1]).toMatch(
      /^Of the newest 20, 3 have a newer version of their key/,
    );
    const unseen = { ...facts, newer: { ...facts.newer, count: 0 }, target: works };
    expect(texts(unseen)[1]).toContain('Has a newer version of its key gone out already?');
    const kept = { max_attempts: 6, retry_delays_ms: [], timeout_ms: 1, keep_done_ms: DAY };
    const keeps = { ...unseen, target: { ...works, settings: kept } };
    expect(texts(keeps)).toHaveLength(2);
    // What went out right after them is gone by now; of those behind the newest ones, or behind a full answer, nobody knows.
    for (const less of [{ died_at: NOW - 2 * DAY }, { looked: 20 }, { more: true }]) {
      expect(texts({ ...keeps, newer: { ...unseen.newer, ...less } })[1]).toContain('gone out already?');
    }
    const mixed = target({ last_hour: { enqueued: 80, succeeded: 71, failed: 4, dead: 2 } });
    expect(texts({ ...facts, newer: undefined, target: mixed })[1]).toContain('71 jobs got through, and 6 failed');
    expect(texts({ ...facts, newer: undefined, target: target({ state: 'paused' }) })[1]).toContain(
      'is paused: they wait',
    );
    const paused = target({ state: 'paused', since: new Date(NOW - 60_000).toISOString() });
    expect(texts({ total: some(1), doubtful: NONE, target: paused })[1]).toContain('is paused: it waits until');
    const justNow = target({ state: 'paused', since: new Date(NOW - 12_000).toISOString() });
    expect(texts({ total: some(1), doubtful: NONE, target: justNow })[1]).toContain('some may still go out');
    const broken = target({ last_hour: { enqueued: 80, succeeded: 0, failed: 12, dead: 2 } });
    expect(texts({ ...facts, newer: undefined, target: broken })[1]).toContain('Is the cause mended?');
    expect(texts({ ...facts, newer: undefined, target: target({}) })).toHaveLength(1);
  });
});

it.each([
  [
    { done: 0, waiting: 5, running: 0, dead: 0, removed: 0, gone: 0 },
    'Retried 5 jobs.',
    '0 done · 5 under way · 0 dead again',
    false,
    false,
  ],
  [
    { done: 3, waiting: 1, running: 1, dead: 0, removed: 0, gone: 0 },
    'Retried 5 jobs.',
    '3 done · 2 under way · 0 dead again',
    false,
    false,
  ],
  [
    { done: 5, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 },
    'All 5 went through.',
    '5 done · 0 dead again',
    true,
    true,
  ],
  [
    { done: 1, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 },
    'It went through.',
    '1 done · 0 dead again',
    true,
    true,
  ],
  [
    { done: 3, waiting: 0, running: 0, dead: 2, removed: 0, gone: 0 },
    '3 of 5 went through.',
    '3 done · 2 dead again',
    true,
    false,
  ],
  [
    { done: 0, waiting: 0, running: 0, dead: 5, removed: 0, gone: 0 },
    'All 5 died again.',
    '0 done · 5 dead again',
    true,
    false,
  ],
  [
    { done: 0, waiting: 0, running: 0, dead: 1, removed: 0, gone: 0 },
    'It died again.',
    '0 done · 1 dead again',
    true,
    false,
  ],
])('after a retry: %j', (outcome, title, text, over, well) =>
  expect(watchWords(outcome, jobsOf(outcome))).toEqual({
    title,
    text,
    over,
    well,
  }),
);

describe('before a change of what is selected', () => {
  const pick = (count: number, name: string, filter?: object) => ({ ...some(count), name, seen_at: NOW, filter });

  it('says what it is, and that what comes later is not touched', () => {
    expect(selectedText([pick(38, '“422” in a:b', {})], at)).toBe(
      '“422” in a:b, dead until 03:14:20. Jobs that die later are not touched.',
    );
    expect(selectedText([pick(1, 'DO-1 in a:b')], at)).toBe('DO-1 in a:b.');
    expect(selectedText([pick(1, 'DO-1 in a:b'), pick(1, 'DO-2 in a:b')], at)).toBe('The 2 jobs you selected.');
    const name = waitingName({ target: 'a:b', key: 'DO-1' });
    expect(selectedText([pick(10_000, name, {})], at, 'waiting')).toBe(
      'All jobs of a:b with the key DO-1 that waited at 03:14:20. Jobs that come later are not touched.',
    );
  });

  it.each([
    [undefined, 'Counting them…'],
    [some(0), 'None of them waits any more.'],
    [some(0, true), 'None was found in time among so many: choose the jobs themselves.'],
    [some(1), 'It never runs, and nobody can bring it back.'],
    [some(10_000, true), 'They never run, and nobody can bring them back.'],
  ])('that cancels %j waiting jobs: %s', (waiting, text) =>
    expect(cancelChecks(waiting, undefined)[0]!.text).toBe(text),
  );

  it.each([
    ['open', 'To hold them up instead, pause a:b.'],
    ['paused', 'Nothing runs while a:b is paused: you can also leave them.'],
  ] as const)('names what else helps while the target is %s', (state, text) =>
    expect(cancelChecks(some(2), { name: 'a:b', state }).at(-1)!.text).toBe(text),
  );
});

it.each([
  [1, 0, 0, 'Cancelled 1 job.', ''],
  [1_204, 0, 2, 'Cancelled 1,204 jobs.', '2 were being sent and left alone'],
  [1_204, 1, 1, 'Cancelled 1,204 jobs.', '2 were being sent and left alone, 1 still waits'],
  [0, 1, 0, 'Cancelled 0 jobs.', '1 was being sent and left alone, over by now'],
])('after a cancel of %i, with %i over and %i open: %s %s', (count, done, waiting, title, text) =>
  expect(cancelledWords({ done, waiting, running: 0, dead: 0, removed: 0, gone: 0 }, count)).toMatchObject({
    title,
    text,
    over: waiting === 0,
  }),
);

it.each([
  [0, some(12), '12 others still wait'],
  [0, some(1), '1 other still waits'],
  [0, some(10_000, true), '10,000+ others still wait'],
  [0, some(0, true), 'others may still wait'],
  [2, some(12), '2 were being sent and left alone · 12 others still wait'],
])('after a cancel that did not get to all: %i being sent, %j', (waiting, remaining, text) => {
  const outcome = { done: 0, waiting, running: 0, dead: 0, removed: 0, gone: 0 };
  expect(cancelledWords(outcome, 0, remaining).text).toBe(text);
});

it('in the audit is one more clause', () => {
  const none = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };
  expect(outcomeText({ ...none, done: 5 }, 5)).toBe('all 5 went through');
  expect(outcomeText({ ...none, waiting: 2, done: 3 }, 5)).toBe('3 done · 2 under way · 0 dead again');
  expect(outcomeText({ ...none, gone: 1 }, 1)).toContain('1 gone: delivered, too late, or removed since');
  expect(outcomeText({ ...none, done: 100 }, 412)).toBe('Of the first 100: 100 done · 0 dead again');
});

it.each([
  [{ removed: 1 }, 0, 'It was removed.', '0 done · 0 dead again · 1 removed'],
  [{ done: 2, removed: 1 }, 0, '2 of 3 went through.', '2 done · 0 dead again · 1 removed'],
  [{ done: 2 }, 1, 'All 2 went through.', '2 done · 0 dead again · 1 left out: somebody was faster, or it died later'],
  [{ gone: 1 }, 0, 'It has ended.', '0 done · 0 dead again · 1 gone: delivered, too late, or removed since'],
  [
    { done: 2, gone: 1 },
    0,
    'All 3 have ended.',
    '2 done · 0 dead again · 1 gone: delivered, too late, or removed since',
  ],
])('after a retry that others took part in: %j, %i', (more, missed, title, text) => {
  const outcome = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0, ...more };
  expect(watchWords(outcome, jobsOf(outcome), { missed, late: some(0), slow: some(0) })).toMatchObject({ title, text });
});

it.each([
  [{ late: some(1) }, '1 too late: remove it'],
  [{ late: some(2_000) }, '2,000 too late: remove them'],
  [{ late: some(10_000, true) }, '10,000+ too late: remove them'],
  [{ slow: some(1) }, '1 left out: spread like this, it would come too late'],
  [{ slow: some(9_000) }, '9,000 left out: spread like this, they would come too late'],
])('after a retry that left some out: %j', (left, text) => {
  const outcome = { done: 2, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };
  const words = watchWords(outcome, 2, { missed: 0, late: some(0), slow: some(0), ...left });
  expect(words.text).toBe(`2 done · 0 dead again · ${text}`);
});

it('after a removal says if somebody was faster', () => {
  expect(removedWords(12, 0)).toEqual({ title: 'Removed 12 jobs.', text: '' });
  expect(removedWords(10, 2).text).toBe('2 left out: somebody was faster, or they died later.');
});

it('a refusal after some were changed does not say that nothing was', () => {
  const said = { status: 503, code: 'unavailable', message: '', unsure: false };
  expect(refusalOf(said).text).toContain('Nothing was changed; try again');
  expect(refusalOf({ ...said, done: 1 }).final).toBe(true);
  expect(refusalOf({ ...said, done: 1 }).text).toContain('1 job was changed before that; try again');
});

it('of more jobs than are watched tells of the first', () => {
  const words = watchWords({ done: 18, waiting: 0, running: 0, dead: 2, removed: 0, gone: 0 }, 400);
  expect(words).toMatchObject({
    title: 'Retried 400 jobs.',
    text: 'Of the first 20: 18 done · 2 dead again',
    well: false,
  });
});

it.each([
  [409, 'invalid_status', false, 'Somebody was faster.', true],
  [409, 'behind_key', false, 'It is not its turn.', true],
  [409, 'in_flight', false, 'It is being sent right now.', true],
  [404, 'not_found', false, 'It is no longer there.', true],
  [403, 'forbidden', false, 'You may not do this.', true],
  [401, 'unauthorized', false, 'You are no longer signed in.', true],
  [503, 'unavailable', false, 'Not now.', false],
  [503, 'commit_unknown', true, 'It may have been done.', true],
  [0, 'lost', true, 'It may have been done.', true],
  [400, 'invalid_input', false, 'That was not accepted.', false],
])('%i %s: what may be repeated, and what not before somebody looked', (status, code, unsure, title, final) => {
  expect(refusalOf({ status, code, unsure, message: 'because' })).toMatchObject({ title, final });
});

describe('the audit', () => {
  const row = (action: string, more: Partial<AuditRow> = {}): AuditRow => {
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
  const said = (one: AuditRow): string =>
    auditParts(one)
      .map((part) => (typeof part === 'string' ? part : Object.values(part).join('')))
      .join('');

  it.each<[string, AuditRow]>([
    ['retried 412 dead jobs of x:y', row('jobs.retry', { count: 412, subject: '{"target":"x:y"}' })],
    ['cancelled 4 waiting jobs of x:y', row('jobs.cancel', { count: 4, subject: '{"target":"x:y","to":"2026"}' })],
    ['removed 1 dead job of x:y with “422”', row('jobs.skip', { subject: '{"target":"x:y","error":"422"}' })],
    [
      'retried 2 dead jobs of a:b',
      row('jobs.retry', { count: 2, subject: '{"ids":[]}', jobs: [{ _id: '1', target: 'a:b' }] }),
    ],
    [
      'removed a job of x:y with the key DO-1',
      row('job.skip', { subject: '65f0', jobs: [{ _id: '1', target: 'x:y', key: 'DO-1' }] }),
    ],
    ['retried the job 65f0', row('job.retry', { subject: '65f0' })],
    ['paused x:y', row('target.pause')],
    ['changed the time of x:y to every day at 09:00', row('schedule.override', { detail: '0 9 * * *' })],
    ['gave no new work to x:y', row('pod.quiet')],
    ['moved house x:y (3)', row('moved.house', { count: 3 })],
  ])('%s', (text, one) => expect(said(one)).toBe(text));

  it('begins with the last change', () => {
    expect(auditTitle([row('target.pause')], at)).toBe('The last change was at 01:14, by mara.');
    expect(auditTitle([row('target.pause', { at: new Date(NOW - DAY).toISOString() })], at)).toBe(
      'The last change was yesterday 03:14, by mara.',
    );
    expect(auditTitle([], at)).toBe('Nobody has changed anything yet.');
  });

  it('goes by days', () => {
    const days = [0, DAY, 2 * DAY].map((ms) => dayTitle(new Date(NOW - ms).toISOString(), at));
    expect(days).toEqual(['Today', 'Yesterday', '10 Mar']);
  });
});
