/** Schedules, in words: did last night's runs go well? */
import type { Schedule, SkipReason, SlotRun } from '../../../admin/contract/index.js';
import { cronText } from './cron.js';
import { when } from './matters.js';
import { capital, listed, numberWord, plural } from './numbers.js';
import { DAY, HOUR, msOf, span, type Times } from './times.js';

/** The run that tells how it goes: a failure stands until a run goes well, however many slots are left out after it. */
export function tellingRun({ runs }: Schedule): SlotRun | undefined {
  const ran = runs.findLast(({ result }) => result !== 'skipped');
  return ran?.result === 'failure' ? ran : runs.at(-1);
}

const SKIPPED: Record<SkipReason, string> = {
  late: 'it could not start in time',
  missed: 'no pod was there in time',
  newer_slot_waiting: 'it was late, and the next one waited already',
  previous_slot_running: 'the one before took until then',
  target_paused: 'it was paused',
  previous_slot_waiting: 'the job of the one before still waited',
  refused: 'its target no longer takes the payload',
  abandoned: 'no pod looked after it for a week',
};

/** What a run said, or why there was none. */
export const saidOf = ({ error, skip_reason }: SlotRun): string | undefined =>
  error ?? (skip_reason && ((SKIPPED as Record<string, string>)[skip_reason] ?? skip_reason.replaceAll('_', ' ')));

const isOn = ({ enabled }: Schedule): boolean => enabled;
const lastFailed = (schedule: Schedule): boolean => isOn(schedule) && tellingRun(schedule)?.result === 'failure';
const failed = (schedule: Schedule): boolean => lastFailed(schedule) && !schedule.running_since;
/** How it ends this time nobody knows yet. */
const runsAgain = (schedule: Schedule): boolean => lastFailed(schedule) && schedule.running_since !== undefined;
const unserved = (schedule: Schedule): boolean => isOn(schedule) && schedule.orphaned;

const schedulesText = (list: readonly Schedule[]): string =>
  list.length <= 2 ? listed(list.map(({ code }) => code)) : `${numberWord(list.length)} schedules`;

export function schedulesTitle(schedules: readonly Schedule[], times: Times): string {
  if (schedules.length === 0) return 'There are no schedules yet.';
  const bad = schedules.filter(failed);
  if (bad.length > 0) {
    const recent = bad.every((schedule) => isLastNight(tellingRun(schedule)!.slot, times));
    const who = schedulesText(bad);
    return recent ? `Last night, ${who} failed.` : `${capitalIfWord(who)} failed.`;
  }
  const orphans = schedules.filter(unserved);
  if (orphans.length > 0)
    return `Nobody runs ${orphans.length <= 2 ? listed(orphans.map(({ code }) => code)) : plural(orphans.length, 'schedule')}.`;
  const again = schedules.filter(runsAgain);
  if (again.length > 0)
    return `${capitalIfWord(schedulesText(again))} failed and ${again.length === 1 ? 'runs' : 'run'} again.`;
  const ran = schedules.filter((schedule) => isOn(schedule) && tellingRun(schedule));
  if (ran.length === 0) return schedules.some(isOn) ? 'No schedule has run yet.' : 'All schedules are switched off.';
  const skipped = ran.filter((schedule) => tellingRun(schedule)!.result === 'skipped');
  if (skipped.length === ran.length) return 'No schedule ran when it should.';
  if (skipped.length > 0) return 'No schedule failed.';
  return ran.length === 1 ? `${ran[0]!.code} went well.` : 'All schedules went well.';
}

const capitalIfWord = (who: string): string => (who.endsWith(' schedules') ? capital(who) : who);

/** From eight in the evening to eight in the morning, while it is still fresh, and not in the same evening. */
function isLastNight(slot: string, times: Times): boolean {
  const hour = times.hour(slot);
  return (hour >= 20 || hour < 8) && times.hour(times.now) < 20 && times.now - msOf(slot) < 16 * HOUR;
}

export function schedulesLead(schedules: readonly Schedule[], times: Times): string {
  const on = schedules.filter(isOn);
  const again = on.filter(runsAgain);
  const running = on.filter((schedule) => schedule.running_since && !runsAgain(schedule));
  const skipped = on.filter((schedule) => !schedule.running_since && tellingRun(schedule)?.result === 'skipped');
  const well = on.filter(
    (schedule) =>
      !schedule.running_since &&
      tellingRun(schedule)?.result === 'success' &&
      times.now - msOf(tellingRun(schedule)!.slot) < DAY,
  );
  const fresh = on.filter((schedule) => !schedule.running_since && !tellingRun(schedule));
  const off = schedules.length - on.length;
  const names = (list: readonly Schedule[]): string =>
    list.length <= 2 ? listed(list.map(({ code }) => code)) : numberWord(list.length);
  const parts = [
    schedules.some(lastFailed) && well.length > 0 && `${names(well)} went well`, // else the title says it
    schedules.some((schedule) => failed(schedule) || unserved(schedule)) && // else the title says it
      again.length > 0 &&
      `${names(again)} ${again.length === 1 ? 'runs' : 'run'} again after a failure`,
    running.length > 0 && `${names(running)} still ${running.length === 1 ? 'runs' : 'run'}`,
    skipped.length > 0 && `${names(skipped)} left out ${skipped.length === 1 ? 'its' : 'their'} newest run`,
    fresh.length > 0 && well.length > 0 && `${names(fresh)} ${fresh.length === 1 ? 'has' : 'have'} not run yet`,
    off > 0 && `${numberWord(off)} ${off === 1 ? 'is' : 'are'} switched off`,
  ].filter((part) => part !== false);
  if (parts.length === 0) return '';
  const text = listed(parts);
  return `${/^(no|one|two|three|four|five|six|seven|eight|nine|ten) /.test(text) ? capital(text) : text}.`;
}

export const scheduleTimes = ({ cron, cron_override }: Schedule): string =>
  `${cronText(cron_override ?? cron)}${cron_override ? ', changed by hand' : ''}`;

const dayOrClock = (at: string, times: Times): string =>
  times.day(at) === times.day(times.now) ? times.clock(at) : times.day(at);

/** Schedules that run within a minute are told apart by their seconds. */
export const hasSeconds = ({ cron, cron_override }: Pick<Schedule, 'cron' | 'cron_override'>): boolean =>
  /^(?!0 )\S+( \S+){5}$/.test((cron_override ?? cron).trim().replaceAll(/\s+/g, ' '));

export interface Newest {
  kind: 'well' | 'bad' | 'busy' | 'skipped' | 'off' | 'none';
  word: string;
  text: string;
  small?: string;
}

export function newestRun(schedule: Schedule, times: Times): Newest {
  const { running_since, disabled, orphaned, enabled } = schedule;
  const run = tellingRun(schedule);
  if (!enabled) {
    const why = disabled ? ` since ${dayOrClock(disabled.at, times)}` : '';
    const who = disabled ? `${disabled.actor}${disabled.reason ? `: “${disabled.reason}”` : ''}` : undefined;
    return { kind: 'off', word: 'Off', text: why.trim(), ...(who && { small: who }) };
  }
  if (running_since)
    return { kind: 'busy', word: 'Runs', text: `since ${times.date(running_since)}`, ...usually(schedule) };
  if (orphaned) return { kind: 'bad', word: 'Nobody runs it', text: '', small: 'no live pod declares it' };
  if (schedule.error) return { kind: 'bad', word: 'Cannot be planned', text: '', small: schedule.error };
  if (!run) return { kind: 'none', word: '', text: 'No run yet' };
  if (run.result === 'failure') return { kind: 'bad', word: 'Failed', text: times.date(run.slot), small: run.error };
  if (run.result === 'skipped')
    return { kind: 'skipped', word: 'Left out', text: times.date(run.slot), small: saidOf(run) };
  return {
    kind: 'well',
    word: 'Well,',
    text: times.date(run.slot),
    ...(run.ms !== undefined && { small: `took ${span(run.ms)}` }),
  };
}

function usually({ runs }: Schedule): { small?: string } {
  const took = runs
    .flatMap(({ result, ms }) => (result === 'success' && ms !== undefined ? [ms] : []))
    .sort((a, b) => a - b);
  return took.length > 0 ? { small: `usually ${span(took[took.length >> 1]!)}` } : {};
}

/** One schedule: what its newest run says. */
export function scheduleTitle(schedule: Schedule, times: Times): string {
  const { code } = schedule;
  const run = tellingRun(schedule);
  if (!schedule.enabled) return `${code} is switched off.`;
  if (schedule.running_since) return `${code} runs.`;
  if (schedule.orphaned) return `Nobody runs ${code}.`;
  if (schedule.error) return `${code} cannot be planned.`;
  if (schedule.name !== undefined) return `${code} is on.`;
  if (!run) return `${code} has not run yet.`;
  const at = when(times.date(run.slot, hasSeconds(schedule)));
  return {
    success: `${code} went well ${at}.`,
    failure: `${code} failed ${at}.`,
    skipped: `${code} left out its run ${at}.`,
  }[run.result];
}

export function scheduleLead(schedule: Schedule, times: Times): string {
  const { enabled, disabled, running_since, next_run_at } = schedule;
  const run = tellingRun(schedule);
  if (schedule.error) return `“${schedule.error}”. No run comes before its cron line is mended.`;
  if (!enabled)
    return disabled
      ? `${disabled.actor} switched it off ${when(times.date(disabled.at))}${disabled.reason ? `: “${disabled.reason}”` : ''}.`
      : '';
  const next = next_run_at
    ? `The next run is ${when(times.date(next_run_at, hasSeconds(schedule)))}.`
    : 'No next run is planned.';
  if (running_since) return `It runs since ${times.date(running_since)}. ${next}`;
  if (schedule.name !== undefined) return `Your application set it up. ${next}`;
  const said = run && saidOf(run);
  return `${said ? (run.error ? `“${said}”. ` : `${capital(said)}. `) : ''}${next}`;
}
