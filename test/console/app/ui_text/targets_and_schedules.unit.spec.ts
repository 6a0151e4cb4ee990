/** Tests the texts for targets, schedules and cron expressions, and the data of the run chart. */
import { describe, expect, it } from '@jest/globals';
import type { Issue, Schedule, SlotRun, Target } from '../../../../src/admin/contract/index.js';
import { binsOf, chartAnnotations, sumBins } from '../../../../src/console/app/ui_text/runs_chart_data.js';
import { cronText } from '../../../../src/console/app/ui_text/describe_cron.js';
import {
  hasSeconds,
  lastRunSummary,
  runMessage,
  scheduleLead,
  schedulesLead,
  schedulesTitle,
  scheduleTitle,
} from '../../../../src/console/app/ui_text/schedules.js';
import {
  rateText,
  resumeText,
  pauseReasonText,
  describeSettings,
  targetsLead,
  targetState,
  targetsTitle,
  targetTitle,
} from '../../../../src/console/app/ui_text/targets.js';
import { DAY, HOUR, MINUTE, createTimeFormatter } from '../../../../src/console/app/ui_text/dates_and_durations.js';

const NOW = Date.parse('2026-03-12T03:14:20+07:00');
const at = createTimeFormatter(NOW, '+07:00');
const ago = (ms: number): string => new Date(NOW - ms).toISOString();
const countOf = (count: number, at_least = false): { count: number; at_least: boolean } => ({ count, at_least });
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
])('describes the cron expression %s as: %s', (cron, text) => expect(cronText(cron)).toBe(text));

describe('target texts', () => {
  const target = (more: Partial<Target> = {}): Target => ({
    name: 'a:b',
    known: true,
    state: 'open',
    counts: { DEAD: countOf(0), PENDING: countOf(0), RUNNING: countOf(0), DONE: countOf(0) },
    last_hour: { enqueued: 0, succeeded: 0, failed: 0, dead: 0 },
    ...more,
  });
  const adminPaused = target({
    state: 'paused',
    paused_by: 'admin',
    actor: 'mara',
    reason: 'upgrade',
    since: ago(9 * HOUR),
  });
  const unreachable = target({
    state: 'paused',
    paused_by: 'engine',
    reason: 'ECONNREFUSED',
    since: ago(12 * MINUTE),
    next_probe_at: ago(-19_000),
  });
  const unknown = target({ known: false });

  it.each([
    [[], 'There are no targets yet.'],
    [[target()], 'The target is active.'],
    [[adminPaused], 'The target is paused.'],
    [[target(), target()], 'All 2 targets are active.'],
    [[target(), adminPaused], '1 of 2 targets is paused.'],
    [[target(), adminPaused, unreachable], '2 of 3 targets are paused.'],
    [[unknown], 'The target is not registered.'],
    [[target(), unknown], '1 of 2 targets is not registered.'],
    [[target(), adminPaused, unknown, unknown], '1 of 4 targets is paused, 2 are not registered.'],
  ])('builds list headline %#: %s', (targets, title) => expect(targetsTitle(targets)).toBe(title));

  it('explains why targets are not active', () => {
    expect(targetsLead([adminPaused, unreachable])).toBe(
      'One paused by an admin and one paused automatically (unreachable). Waiting jobs use no attempts.',
    );
    expect(targetsLead([unreachable, unreachable])).toBe(
      'Two paused automatically (unreachable). Waiting jobs use no attempts.',
    );
    expect(targetsLead([target()])).toBe('Jobs run as soon as they are due.');
    expect(targetsLead([target(), unknown])).toBe('Jobs for an unregistered target wait until a pod registers it.');
    expect(targetsLead([unreachable, unknown])).toBe(
      'One paused automatically (unreachable). Waiting jobs use no attempts. Jobs for an unregistered target wait until a pod registers it.',
    );
    expect(targetState(adminPaused, at)).toMatchObject({
      text: 'Paused by mara: “upgrade”',
      note: 'since yesterday 18:14; must be resumed manually',
    });
    expect(plain(targetState(unreachable, at).note!)).toBe('since 03:02; next probe in 19 s');
    expect(targetState(target({ known: false }), at).text).toBe('Not registered on any live pod');
  });

  it('builds the headline of a single target', () => {
    const dead = target({ counts: { ...target().counts, DEAD: countOf(1) } });
    expect([adminPaused, unreachable, dead, target({ known: false }), target()].map(targetTitle)).toEqual([
      'a:b is paused.',
      'a:b is unreachable.',
      'a:b has 1 dead job.',
      'a:b is not registered on any live pod.',
      'a:b is active.',
    ]);
  });

  it.each([
    [countOf(0), 'No jobs are waiting. New jobs start immediately.'],
    [countOf(1), '1 job is waiting, since 02:14. If it is due, it starts immediately.'],
    [countOf(2), '2 jobs are waiting, the oldest since 02:14. Due jobs start immediately, in order within each key.'],
    [
      countOf(10_000, true),
      '10,000+ jobs are waiting, the oldest since 02:14. Due jobs start immediately, in order within each key.',
    ],
  ])('explains which jobs start after a resume: %j', (waiting, text) => {
    const oldest = waiting.count > 0 ? { oldest_due_at: ago(HOUR) } : {};
    expect(resumeText({ ...adminPaused, counts: { ...adminPaused.counts, PENDING: waiting }, ...oldest }, at)).toBe(
      text,
    );
    expect(resumeText(unreachable, at)).toContain('the engine pauses it again');
  });

  it('shows who paused the target and why before a resume', () => {
    expect(plain(pauseReasonText(unreachable, at))).toMatch(/^Unreachable: .*, since 03:02; next probe in 19 s\.$/);
    expect(plain(pauseReasonText(adminPaused, at))).toMatch(
      /^Paused by mara: “.*”, since .*; must be resumed manually\.$/,
    );
    expect(pauseReasonText(target(), at)).toBe('The target is no longer paused.');
  });

  it('formats the settings', () => {
    const settings = {
      max_attempts: 6,
      retry_delays_ms: [MINUTE, 2 * MINUTE],
      timeout_ms: 15_000,
      max_in_flight: 1,
      rate_limit: { limit: 50, window_ms: MINUTE },
    };
    expect(describeSettings(settings).map(([name, value]) => `${name}: ${plain(value)}`)).toEqual([
      'Attempts: 6, retry after 1 min, then every 2 min',
      'Timeout: 15 s',
      'Rate limit: 50 per minute per key',
      'Max in flight: 1 job',
      'Keep done jobs: no',
      'Keep dead jobs: until retried or skipped',
    ]);
    expect(plain(rateText({ limit: 5, window_ms: 10_000 }))).toBe('5 per 10 s per key');
  });
});

const schedule = (code: string, more: Partial<Schedule> = {}): Schedule => {
  return {
    code,
    target: `schedule:${code}`,
    _id: code,
    missed_slot_policy: 'run_once',
    created_at: ago(HOUR),
    updated_at: ago(HOUR),
    cron: '0 2 * * *',
    timezone: '+07:00',
    enabled: true,
    runs: [],
    next_slots: [],
    orphaned: false,
    ...more,
  };
};

describe('the schedule list', () => {
  const run = (result: SlotRun['result'], ms: number, more: Partial<SlotRun> = {}): SlotRun => ({
    slot: ago(ms),
    result,
    ...more,
  });
  const succeeded = schedule('invoice_run', { runs: [run('failure', DAY), run('success', HOUR, { ms: 402_000 })] });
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
  const failedThenSkipped = { ...failed, runs: [...failed.runs, ...skipped.runs] };

  it.each<[Schedule[], string]>([
    [[], 'There are no schedules yet.'],
    [[off], 'All schedules are disabled.'],
    [[schedule('new')], 'No schedule has run yet.'],
    [[succeeded], 'invoice_run succeeded.'],
    [[succeeded, busy, off], 'All schedules succeeded.'],
    [[succeeded, failed], 'Last night, stock_report failed.'],
    [[failed, failed, failed], 'Last night, three schedules failed.'],
    [[schedule('a', { runs: [run('failure', 14 * HOUR)] })], 'a failed.'],
    [[succeeded, schedule('gone', { orphaned: true })], 'No live pod declares gone.'],
    [[skipped], 'No schedule ran on time.'],
    [[succeeded, skipped], 'No schedule failed.'],
    [[succeeded, failedThenSkipped], 'Last night, stock_report failed.'],
    [[again], 'stock_report failed and is running again.'],
    [[succeeded, skipped, again, again, again], 'Three schedules failed and are running again.'],
    [[failed, again], 'Last night, stock_report failed.'],
  ])('builds headline %#: %s', (schedules, title) => expect(schedulesTitle(schedules, at)).toBe(title));

  it('uses "last night" the next morning, but not on the same evening', () => {
    const evening = createTimeFormatter(Date.parse('2026-03-12T20:35:00+07:00'), '+07:00');
    const late = schedule('a', { runs: [{ ...run('failure', 0), slot: '2026-03-12T20:30:00+07:00' }] });
    expect(schedulesTitle([late], evening)).toBe('a failed.');
    expect(schedulesTitle([late], createTimeFormatter(evening.now + 10 * HOUR, '+07:00'))).toBe(
      'Last night, a failed.',
    );
  });

  it('summarizes the schedules that the headline omits', () => {
    expect(schedulesLead([succeeded, failed, busy, off], at)).toBe(
      'invoice_run succeeded, reindex is still running and one is disabled.',
    );
    expect(schedulesLead([succeeded, again, busy], at)).toBe('invoice_run succeeded and reindex is still running.');
    expect(schedulesLead([failed, { ...again, code: 'b' }, busy], at)).toBe(
      'b is running again after a failure and reindex is still running.',
    );
    expect(schedulesLead([succeeded, schedule('new')], at)).toBe('new has not run yet.');
    expect(schedulesLead([], at)).toBe('');
  });

  it('describes the last run of each schedule', () => {
    const texts = [succeeded, failed, busy, off, schedule('new')].map((each) => {
      const { word, text, note = '' } = lastRunSummary(each, at);
      return plain(`${word} ${text} (${note})`);
    });
    expect(texts).toEqual([
      'Succeeded 02:14 (took 6 min)',
      'Failed 02:14 (ENOSPC)',
      'Running since 03:00 (usually 21 min)',
      'Disabled since 5 Mar (jonas: “replaced”)',
      ' No runs yet ()',
    ]);
    expect([succeeded, failed, busy, off].map((each) => scheduleTitle(each, at))).toEqual([
      'invoice_run succeeded at 02:14.',
      'stock_report failed at 02:14.',
      'reindex is running.',
      'legacy is disabled.',
    ]);
  });

  it('reports a failure until a run succeeds, even if later runs were skipped', () => {
    expect(lastRunSummary(failedThenSkipped, at)).toMatchObject({ kind: 'bad', note: 'ENOSPC' });
    expect(scheduleTitle(failedThenSkipped, at)).toBe('stock_report failed at 02:14.');
    expect(schedulesLead([succeeded, failedThenSkipped], at)).toBe('invoice_run succeeded.');
    const settled = { ...failed, runs: [...failed.runs, ...succeeded.runs.slice(-1), ...skipped.runs] };
    expect(schedulesTitle([succeeded, settled], at)).toBe('No schedule failed.');
  });
});

describe('the schedule detail page', () => {
  const makeSchedule = (more: Partial<Schedule>): Schedule => schedule('x', more);
  const headerText = (schedule: Schedule): string => `${scheduleTitle(schedule, at)} ${scheduleLead(schedule, at)}`;

  it('explains why a run was skipped', () => {
    const skipped = makeSchedule({
      runs: [{ slot: ago(HOUR), result: 'skipped', skip_reason: 'previous_slot_running' }],
    });
    expect(headerText(skipped)).toBe(
      'x skipped its run at 02:14. The previous run was still in progress. No next run is scheduled.',
    );
    expect(runMessage({ slot: ago(0), result: 'skipped', skip_reason: 'full_moon' as never })).toBe('full moon');
  });

  it('shows seconds for a schedule that runs every few seconds', () => {
    const often = makeSchedule({ cron: '*/10 * * * * *', runs: [{ slot: ago(5_000), result: 'success' }] });
    expect(headerText({ ...often, next_run_at: ago(-5_000) })).toBe(
      'x succeeded at 03:14:15. The next run is at 03:14:25.',
    );
    expect([often, makeSchedule({}), makeSchedule({ cron: '0 0 4 * * *' })].map(hasSeconds)).toEqual([
      true,
      false,
      false,
    ]);
  });

  it('shows no run result for a dynamic schedule', () => {
    const code = 'mails:send/customer 17';
    const dynamic = makeSchedule({ code, name: 'customer 17', target: 'mails:send', next_run_at: ago(-HOUR) });
    expect(headerText(dynamic)).toBe(
      `${code} is enabled. Dynamic schedule created by your application. The next run is at 04:14.`,
    );
  });

  it('reports an invalid cron expression', () => {
    const broken = makeSchedule({ error: 'whenever: no cron line' });
    expect(headerText(broken)).toMatch(/^x cannot be scheduled\. “whenever: no cron line”/);
    expect(lastRunSummary(broken, at)).toMatchObject({ kind: 'bad', word: 'Cannot be scheduled' });
  });
});

describe('the run chart', () => {
  it('covers six hours in five-minute bins and counts a final failure only as dead', () => {
    const minute = {
      enqueued: 0,
      succeeded: 10,
      run_ms: [],
      wait_ms: [],
      failed: { answered: 3, unknown: 1 },
      dead: 1,
    };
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
    expect([sumBins(bins, 'success'), sumBins(bins, 'retry'), sumBins(bins, 'dead')]).toEqual([20, 6, 2]);
  });

  it('annotates the first dead job and a lost pod', () => {
    const dead = (ms: number) => ({ kind: 'dead_jobs', since: ago(ms) }) as Issue;
    const lost = (ms: number) => ({ kind: 'pod_lost', pod: 'a', since: ago(ms) }) as Issue;
    const texts = (needs: Issue[], handled: Issue[]): string[] =>
      chartAnnotations({ needs, handled }, NOW).map(({ at, text }) => `${text} ${(NOW - at) / MINUTE}`);
    expect(texts([dead(5 * MINUTE), dead(33 * MINUTE)], [lost(4 * MINUTE)])).toEqual(['first dead 33', 'pod lost 4']);
    expect(texts([dead(5 * MINUTE)], [lost(4 * MINUTE)])).toEqual(['first dead 5']);
    expect(texts([dead(7 * HOUR)], [])).toEqual([]);
    expect(texts([], [])).toEqual([]);
  });
});
