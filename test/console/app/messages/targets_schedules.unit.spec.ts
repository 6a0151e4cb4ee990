/** Targets and schedules, in words. */
import { describe, expect, it } from '@jest/globals';
import type { Matter, Schedule, SlotRun, Target } from '../../../../src/admin/contract/index.js';
import { binsOf, marksOf, sumBins } from '../../../../src/console/app/messages/bins.js';
import { cronText } from '../../../../src/console/app/messages/cron.js';
import {
  hasSeconds,
  newestRun,
  saidOf,
  scheduleLead,
  schedulesLead,
  schedulesTitle,
  scheduleTitle,
} from '../../../../src/console/app/messages/schedules.js';
import {
  rateText,
  resumeText,
  whyPaused,
  settingsWords,
  targetsLead,
  targetState,
  targetsTitle,
  targetTitle,
} from '../../../../src/console/app/messages/targets.js';
import { DAY, HOUR, MINUTE, times } from '../../../../src/console/app/messages/times.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = times(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const some = (count: number, at_least = false): { count: number; at_least: boolean } => ({ count, at_least });
const plain = (text: string): string => text.replaceAll('\u00a0', ' ');

it.each([
  ['0 2 * * *', 'every day at 02:00'],
  ['30 6 * * 1-5', 'Monday to Friday at 06:30'],
  ['0 6 * * MON', 'every Monday at 06:00'],
  ['0 6,18 * * *', 'every day at 06:00 and 18:00'],
  ['0 9 * * 0,6', 'every Sunday and Saturday at 09:00'],
  ['0 * * * *', 'every hour'],
  ['15 * * * *', 'every hour at minute 15'],
  ['0 */4 * * *', 'every 4 hours'],
  ['*/5 * * * *', 'every 5 minutes'],
  ['*/45 * * * *', '*/45 * * * *'],
  ['0 */5 * * *', '0 */5 * * *'],
  ['* * * * *', 'every minute'],
  ['*/10 * * * * *', 'every 10 seconds'],
  ['0 0 4 * * *', 'every day at 04:00'],
  ['0 4 1 * *', 'on day 1 of the month at 04:00'],
  ['0 4 L * *', '0 4 L * *'],
  ['0-30/7 4 * * *', '0-30/7 4 * * *'],
  ['5 4 * 2 *', '5 4 * 2 *'],
  ['@daily', '@daily'],
])('%s: %s', (cron, text) => expect(cronText(cron)).toBe(text));

describe('targets', () => {
  const target = (more: Partial<Target> = {}): Target => ({
    name: 'a:b',
    known: true,
    state: 'open',
    counts: { DEAD: some(0), PENDING: some(0), RUNNING: some(0), DONE: some(0) },
    last_hour: { enqueued: 0, succeeded: 0, failed: 0, dead: 0 },
    ...more,
  });
  const byHand = target({
    state: 'paused',
    paused_by: 'admin',
    actor: 'mara',
    reason: 'upgrade',
    since: ago(9 * HOUR),
  });
  const away = target({
    state: 'paused',
    paused_by: 'engine',
    reason: 'ECONNREFUSED',
    since: ago(12 * MINUTE),
    next_probe_at: ago(-19_000),
  });
  const unknown = target({ known: false });

  it.each([
    [[], 'There are no targets yet.'],
    [[target()], 'The target is open.'],
    [[byHand], 'The target is paused.'],
    [[target(), target()], 'All 2 targets are open.'],
    [[target(), byHand], '1 of 2 targets is paused.'],
    [[target(), byHand, away], '2 of 3 targets are paused.'],
    [[unknown], 'The target is known to no live pod.'],
    [[target(), unknown], '1 of 2 targets is known to no live pod.'],
    [[target(), byHand, unknown, unknown], '1 of 4 targets is paused, 2 are known to no live pod.'],
  ])('%#: %s', (targets, title) => expect(targetsTitle(targets)).toBe(title));

  it('say who paused them', () => {
    expect(targetsLead([byHand, away])).toBe(
      'One by hand and one because nothing reaches it. Waiting costs no attempts.',
    );
    expect(targetsLead([away, away])).toBe('Two because nothing reaches them. Waiting costs no attempts.');
    expect(targetsLead([target()])).toBe('Jobs go out as they come.');
    expect(targetsLead([target(), unknown])).toBe('Jobs of a target that no pod knows wait until one does.');
    expect(targetsLead([away, unknown])).toBe(
      'One because nothing reaches it. Waiting costs no attempts. Jobs of a target that no pod knows wait until one does.',
    );
    expect(targetState(byHand, at)).toMatchObject({
      text: 'Paused by mara: “upgrade”',
      small: 'since yesterday 18:14; only a person resumes it',
    });
    expect(plain(targetState(away, at).small!)).toBe('since 03:02; asked again in 19 s');
    expect(targetState(target({ known: false }), at).text).toBe('No live pod knows it');
  });

  it('answer one by one', () => {
    const dead = target({ counts: { ...target().counts, DEAD: some(1) } });
    expect([byHand, away, dead, target({ known: false }), target()].map(targetTitle)).toEqual([
      'a:b is paused.',
      'a:b cannot be reached.',
      'a:b has 1 dead job.',
      'No live pod knows a:b.',
      'a:b is open.',
    ]);
  });

  it.each([
    [some(0), 'Nothing waits for it. What comes goes out at once.'],
    [some(1), '1 job waits, since 02:14. If it is due, it goes out at once.'],
    [some(2), '2 jobs wait, the first since 02:14. What is due goes out at once, in the order of its keys.'],
    [
      some(10_000, true),
      '10,000+ jobs wait, the first since 02:14. What is due goes out at once, in the order of its keys.',
    ],
  ])('say what a resume sets free: %j', (waiting, text) => {
    const oldest = waiting.count > 0 ? { oldest_due_at: ago(HOUR) } : {};
    expect(resumeText({ ...byHand, counts: { ...byHand.counts, PENDING: waiting }, ...oldest }, at)).toBe(text);
    expect(resumeText(away, at)).toContain('the engine pauses it again');
  });

  it('say who closed them and why before somebody opens them', () => {
    expect(plain(whyPaused(away, at))).toMatch(/^Cannot be reached: .*, since 03:02; asked again in 19 s\.$/);
    expect(plain(whyPaused(byHand, at))).toMatch(/^Paused by mara: “.*”, since .*; only a person resumes it\.$/);
    expect(whyPaused(target(), at)).toBe('It is paused no more.');
  });

  it('tell their settings', () => {
    const settings = {
      max_attempts: 6,
      retry_delays_ms: [MINUTE, 2 * MINUTE],
      timeout_ms: 15_000,
      rate_limit: { limit: 50, window_ms: MINUTE },
    };
    expect(settingsWords(settings).map(([name, value]) => `${name}: ${plain(value)}`)).toEqual([
      'Attempts: 6, after 1 min, then every 2 min',
      'A run may take: 15 s',
      'Limit: 50 a minute and key',
      'Keeps what is done: no',
      'Keeps what is dead: until somebody decides',
    ]);
    expect(plain(rateText({ limit: 5, window_ms: 10_000 }))).toBe('5 in 10 s and key');
  });
});

const schedule = (code: string, more: Partial<Schedule> = {}): Schedule => {
  return {
    code,
    target: `schedule:${code}`,
    cron: '0 2 * * *',
    timezone: '+07:00',
    enabled: true,
    runs: [],
    next_slots: [],
    orphaned: false,
    ...more,
  };
};

describe('schedules', () => {
  const run = (result: SlotRun['result'], ms: number, more: Partial<SlotRun> = {}): SlotRun => ({
    slot: ago(ms),
    result,
    ...more,
  });
  const well = schedule('invoice_run', { runs: [run('failure', DAY), run('success', HOUR, { ms: 402_000 })] });
  const failed = schedule('stock_report', { runs: [run('failure', HOUR, { error: 'ENOSPC' })] });
  const busy = schedule('reindex', {
    running_since: ago(14 * MINUTE),
    runs: [run('success', DAY, { ms: 21 * MINUTE })],
  });
  const again = { ...failed, running_since: ago(MINUTE) };
  const off = schedule('legacy', {
    enabled: false,
    disabled: { at: ago(7 * DAY), actor: 'jonas', reason: 'replaced' },
    runs: [run('failure', 8 * DAY)],
  });

  const skipped = schedule('late', { runs: [run('skipped', HOUR, { skip_reason: 'target_paused' })] });
  const leftOutSince = { ...failed, runs: [...failed.runs, ...skipped.runs] };

  it.each<[Schedule[], string]>([
    [[], 'There are no schedules yet.'],
    [[off], 'All schedules are switched off.'],
    [[schedule('new')], 'No schedule has run yet.'],
    [[well], 'invoice_run went well.'],
    [[well, busy, off], 'All schedules went well.'],
    [[well, failed], 'Last night, stock_report failed.'],
    [[failed, failed, failed], 'Last night, three schedules failed.'],
    [[schedule('a', { runs: [run('failure', 14 * HOUR)] })], 'a failed.'],
    [[well, schedule('gone', { orphaned: true })], 'Nobody runs gone.'],
    [[skipped], 'No schedule ran when it should.'],
    [[well, skipped], 'No schedule failed.'],
    [[well, leftOutSince], 'Last night, stock_report failed.'],
    [[again], 'stock_report failed and runs again.'],
    [[well, skipped, again, again, again], 'Three schedules failed and run again.'],
    [[failed, again], 'Last night, stock_report failed.'],
  ])('%#: %s', (schedules, title) => expect(schedulesTitle(schedules, at)).toBe(title));

  it('are of tonight in the evening, and of last night in the morning', () => {
    const evening = times(Date.parse('2026-03-12T20:35:00+07:00'), '+07:00');
    const late = schedule('a', { runs: [{ ...run('failure', 0), slot: '2026-03-12T20:30:00+07:00' }] });
    expect(schedulesTitle([late], evening)).toBe('a failed.');
    expect(schedulesTitle([late], times(evening.now + 10 * HOUR, '+07:00'))).toBe('Last night, a failed.');
  });

  it('say how the others went', () => {
    expect(schedulesLead([well, failed, busy, off], at)).toBe(
      'invoice_run went well, reindex still runs and one is switched off.',
    );
    expect(schedulesLead([well, again, busy], at)).toBe('invoice_run went well and reindex still runs.');
    expect(schedulesLead([failed, { ...again, code: 'b' }, busy], at)).toBe(
      'b runs again after a failure and reindex still runs.',
    );
    expect(schedulesLead([well, schedule('new')], at)).toBe('new has not run yet.');
    expect(schedulesLead([], at)).toBe('');
  });

  it('tell their newest run', () => {
    const texts = [well, failed, busy, off, schedule('new')].map((each) => {
      const { word, text, small = '' } = newestRun(each, at);
      return plain(`${word} ${text} (${small})`);
    });
    expect(texts).toEqual([
      'Well, 02:14 (took 6 min)',
      'Failed 02:14 (ENOSPC)',
      'Runs since 03:00 (usually 21 min)',
      'Off since 5 Mar (jonas: “replaced”)',
      ' No run yet ()',
    ]);
    expect([well, failed, busy, off].map((each) => scheduleTitle(each, at))).toEqual([
      'invoice_run went well at 02:14.',
      'stock_report failed at 02:14.',
      'reindex runs.',
      'legacy is switched off.',
    ]);
  });

  it('tell of a failure until a run goes well, also where slots were left out since', () => {
    expect(newestRun(leftOutSince, at)).toMatchObject({ kind: 'bad', small: 'ENOSPC' });
    expect(scheduleTitle(leftOutSince, at)).toBe('stock_report failed at 02:14.');
    expect(schedulesLead([well, leftOutSince], at)).toBe('invoice_run went well.');
    const settled = { ...failed, runs: [...failed.runs, ...well.runs.slice(-1), ...skipped.runs] };
    expect(schedulesTitle([well, settled], at)).toBe('No schedule failed.');
  });
});

describe('a schedule', () => {
  const one = (more: Partial<Schedule>): Schedule => schedule('x', more);
  const said = (schedule: Schedule): string => `${scheduleTitle(schedule, at)} ${scheduleLead(schedule, at)}`;

  it('says why it left out a run', () => {
    const skipped = one({ runs: [{ slot: ago(HOUR), result: 'skipped', skip_reason: 'previous_slot_running' }] });
    expect(said(skipped)).toBe('x left out its run at 02:14. The one before took until then. No next run is planned.');
    expect(saidOf({ slot: ago(0), result: 'skipped', skip_reason: 'full_moon' as never })).toBe('full moon');
  });

  it('that runs every few seconds names them', () => {
    const often = one({ cron: '*/10 * * * * *', runs: [{ slot: ago(5_000), result: 'success' }] });
    expect(said({ ...often, next_run_at: ago(-5_000) })).toBe('x went well at 03:14:15. The next run is at 03:14:25.');
    expect([often, one({}), one({ cron: '0 0 4 * * *' })].map(hasSeconds)).toEqual([true, false, false]);
  });

  it('from data has no runs of its own', () => {
    const code = 'mails:send/customer 17';
    const fromData = one({ code, name: 'customer 17', target: 'mails:send', next_run_at: ago(-HOUR) });
    expect(said(fromData)).toBe(`${code} is on. Your application set it up. The next run is at 04:14.`);
  });

  it('whose cron line cannot be read says so', () => {
    const broken = one({ error: 'whenever: no cron line' });
    expect(said(broken)).toMatch(/^x cannot be planned\. “whenever: no cron line”/);
    expect(newestRun(broken, at)).toMatchObject({ kind: 'bad', word: 'Cannot be planned' });
  });
});

describe('bars of runs', () => {
  it('hold five minutes each, six hours in all, and count the end of a dead job once', () => {
    const minute = { enqueued: 0, succeeded: 10, failed: { answered: 3, unknown: 1 }, dead: 1 };
    const bins = binsOf(
      [
        { ...minute, at: ago(MINUTE) },
        { ...minute, at: ago(2 * MINUTE) },
        { ...minute, at: ago(7 * HOUR) },
      ],
      NOW,
    );
    expect(bins).toHaveLength(72);
    expect(bins.at(-1)!.from).toBe(Date.parse('2026-03-12T03:10:00+07:00'));
    expect([sumBins(bins, 'well'), sumBins(bins, 'retry'), sumBins(bins, 'dead')]).toEqual([20, 6, 2]);
  });

  it('are marked where the trouble began', () => {
    const dead = (ms: number) => ({ kind: 'dead_jobs', since: ago(ms) }) as Matter;
    const lost = (ms: number) => ({ kind: 'pod_lost', pod: 'a', since: ago(ms) }) as Matter;
    const texts = (needs: Matter[], handled: Matter[]): string[] =>
      marksOf({ needs, handled }, NOW).map(({ at, text }) => `${text} ${(NOW - at) / MINUTE}`);
    expect(texts([dead(5 * MINUTE), dead(33 * MINUTE)], [lost(4 * MINUTE)])).toEqual(['first dead 33', 'pod lost 4']);
    expect(texts([dead(5 * MINUTE)], [lost(4 * MINUTE)])).toEqual(['first dead 5']);
    expect(texts([dead(7 * HOUR)], [])).toEqual([]);
    expect(texts([], [])).toEqual([]);
  });
});
