/** The texts that the schedule list and the schedule detail page show. */
import type { Schedule, SkipReason, SlotRun } from '../../../admin/contract/index.js';
import { cronText } from './describe_cron.js';
import { withPreposition } from './health_issues.js';
import { capitalize, joinWithAnd, numberWord, plural } from './numbers.js';
import { DAY, HOUR, msOf, formatDuration, type TimeFormatter } from './dates_and_durations.js';

/**
 * Returns the run that determines the schedule's status. This is normally the latest run. If a failed run is followed
 * only by skipped runs, it is the failed run.
 */
export function statusRun({ runs }: Schedule): SlotRun | undefined {
  const ran = runs.findLast(({ result }) => result !== 'skipped');
  return ran?.result === 'failure' ? ran : runs.at(-1);
}

const SKIP_REASONS: Record<SkipReason, string> = {
  late: 'the run could not start in time',
  missed: 'no pod was available in time',
  newer_slot_waiting: 'the run was late and the next run was already waiting',
  previous_slot_running: 'the previous run was still in progress',
  target_paused: 'the target was paused',
  previous_slot_waiting: 'the previous run was still waiting',
  refused: 'the target no longer accepts the payload',
  abandoned: 'no pod processed the schedule for a week',
};

/** Returns the run's error, or the reason why it was skipped. */
export const runMessage = ({ error, skip_reason }: SlotRun): string | undefined =>
  error ?? (skip_reason && ((SKIP_REASONS as Record<string, string>)[skip_reason] ?? skip_reason.replaceAll('_', ' ')));

const isEnabled = ({ enabled }: Schedule): boolean => enabled;
const lastFailed = (schedule: Schedule): boolean => isEnabled(schedule) && statusRun(schedule)?.result === 'failure';
const failed = (schedule: Schedule): boolean => lastFailed(schedule) && !schedule.running_since;
/** True if the last run failed and a new run is in progress. */
const isRunningAfterFailure = (schedule: Schedule): boolean =>
  lastFailed(schedule) && schedule.running_since !== undefined;
const isOrphaned = (schedule: Schedule): boolean => isEnabled(schedule) && schedule.orphaned;

const schedulesText = (list: readonly Schedule[]): string =>
  list.length <= 2 ? joinWithAnd(list.map(({ code }) => code)) : `${numberWord(list.length)} schedules`;

export function schedulesTitle(schedules: readonly Schedule[], times: TimeFormatter): string {
  if (schedules.length === 0) return 'There are no schedules yet.';
  const failing = schedules.filter(failed);
  if (failing.length > 0) {
    const recent = failing.every((schedule) => isLastNight(statusRun(schedule)!.slot, times));
    const subject = schedulesText(failing);
    return recent ? `Last night, ${subject} failed.` : `${capitalIfWord(subject)} failed.`;
  }
  const orphans = schedules.filter(isOrphaned);
  if (orphans.length > 0)
    return `No live pod declares ${orphans.length <= 2 ? joinWithAnd(orphans.map(({ code }) => code)) : plural(orphans.length, 'schedule')}.`;
  const again = schedules.filter(isRunningAfterFailure);
  if (again.length > 0)
    return `${capitalIfWord(schedulesText(again))} failed and ${again.length === 1 ? 'is' : 'are'} running again.`;
  const ran = schedules.filter((schedule) => isEnabled(schedule) && statusRun(schedule));
  if (ran.length === 0) return schedules.some(isEnabled) ? 'No schedule has run yet.' : 'All schedules are disabled.';
  const skipped = ran.filter((schedule) => statusRun(schedule)!.result === 'skipped');
  if (skipped.length === ran.length) return 'No schedule ran on time.';
  if (skipped.length > 0) return 'No schedule failed.';
  return ran.length === 1 ? `${ran[0]!.code} succeeded.` : 'All schedules succeeded.';
}

const capitalIfWord = (subject: string): string => (subject.endsWith(' schedules') ? capitalize(subject) : subject);

/**
 * Checks whether a scheduled run time (`slot`) can be called "last night". It must be between 20:00 and 08:00 and less
 * than 16 hours ago, and the current time must be before 20:00.
 */
function isLastNight(slot: string, times: TimeFormatter): boolean {
  const hour = times.hour(slot);
  return (hour >= 20 || hour < 8) && times.hour(times.now) < 20 && times.now - msOf(slot) < 16 * HOUR;
}

export function schedulesLead(schedules: readonly Schedule[], times: TimeFormatter): string {
  const on = schedules.filter(isEnabled);
  const again = on.filter(isRunningAfterFailure);
  const running = on.filter((schedule) => schedule.running_since && !isRunningAfterFailure(schedule));
  const skipped = on.filter((schedule) => !schedule.running_since && statusRun(schedule)?.result === 'skipped');
  const succeeded = on.filter(
    (schedule) =>
      !schedule.running_since &&
      statusRun(schedule)?.result === 'success' &&
      times.now - msOf(statusRun(schedule)!.slot) < DAY,
  );
  const neverRun = on.filter((schedule) => !schedule.running_since && !statusRun(schedule));
  const off = schedules.length - on.length;
  const names = (list: readonly Schedule[]): string =>
    list.length <= 2 ? joinWithAnd(list.map(({ code }) => code)) : numberWord(list.length);
  const parts = [
    // Name the successful schedules only if another schedule failed. Otherwise the page's headline says enough.
    schedules.some(lastFailed) && succeeded.length > 0 && `${names(succeeded)} succeeded`,
    // If a schedule is running again after a failure, the page's headline normally says so. Say it here only if the
    // headline reports a worse problem instead.
    schedules.some((schedule) => failed(schedule) || isOrphaned(schedule)) &&
      again.length > 0 &&
      `${names(again)} ${again.length === 1 ? 'is' : 'are'} running again after a failure`,
    running.length > 0 && `${names(running)} ${running.length === 1 ? 'is' : 'are'} still running`,
    skipped.length > 0 && `${names(skipped)} skipped ${skipped.length === 1 ? 'its' : 'their'} last run`,
    neverRun.length > 0 &&
      succeeded.length > 0 &&
      `${names(neverRun)} ${neverRun.length === 1 ? 'has' : 'have'} not run yet`,
    off > 0 && `${numberWord(off)} ${off === 1 ? 'is' : 'are'} disabled`,
  ].filter((part) => part !== false);
  if (parts.length === 0) return '';
  const text = joinWithAnd(parts);
  return `${/^(no|one|two|three|four|five|six|seven|eight|nine|ten) /.test(text) ? capitalize(text) : text}.`;
}

export const scheduleTimes = ({ cron, cron_override }: Schedule): string =>
  `${cronText(cron_override ?? cron)}${cron_override ? ' (overridden)' : ''}`;

const dayOrClock = (at: string, times: TimeFormatter): string =>
  times.day(at) === times.day(times.now) ? times.clock(at) : times.day(at);

/** True if the cron expression has a seconds field other than 0. Its run times are then shown with seconds. */
export const hasSeconds = ({ cron, cron_override }: Pick<Schedule, 'cron' | 'cron_override'>): boolean =>
  /^(?!0 )\S+( \S+){5}$/.test((cron_override ?? cron).trim().replaceAll(/\s+/g, ' '));

export interface LastRunSummary {
  kind: 'success' | 'bad' | 'busy' | 'skipped' | 'off' | 'none';
  word: string;
  text: string;
  note?: string;
}

export function lastRunSummary(schedule: Schedule, times: TimeFormatter): LastRunSummary {
  const { running_since, disabled, orphaned, enabled } = schedule;
  const run = statusRun(schedule);
  if (!enabled) {
    const since = disabled ? ` since ${dayOrClock(disabled.at, times)}` : '';
    const subject = disabled ? `${disabled.actor}${disabled.reason ? `: “${disabled.reason}”` : ''}` : undefined;
    return { kind: 'off', word: 'Disabled', text: since.trim(), ...(subject && { note: subject }) };
  }
  if (running_since)
    return { kind: 'busy', word: 'Running', text: `since ${times.date(running_since)}`, ...medianDuration(schedule) };
  if (orphaned) return { kind: 'bad', word: 'Orphaned', text: '', note: 'no live pod declares it' };
  if (schedule.error) return { kind: 'bad', word: 'Cannot be scheduled', text: '', note: schedule.error };
  if (!run) return { kind: 'none', word: '', text: 'No runs yet' };
  if (run.result === 'failure') return { kind: 'bad', word: 'Failed', text: times.date(run.slot), note: run.error };
  if (run.result === 'skipped')
    return { kind: 'skipped', word: 'Skipped', text: times.date(run.slot), note: runMessage(run) };
  return {
    kind: 'success',
    word: 'Succeeded',
    text: times.date(run.slot),
    ...(run.ms !== undefined && { note: `took ${formatDuration(run.ms)}` }),
  };
}

function medianDuration({ runs }: Schedule): { note?: string } {
  const durations = runs
    .flatMap(({ result, ms }) => (result === 'success' && ms !== undefined ? [ms] : []))
    .sort((a, b) => a - b);
  return durations.length > 0 ? { note: `usually ${formatDuration(durations[durations.length >> 1]!)}` } : {};
}

/** Headline of the schedule detail page. */
export function scheduleTitle(schedule: Schedule, times: TimeFormatter): string {
  const { code } = schedule;
  const run = statusRun(schedule);
  if (!schedule.enabled) return `${code} is disabled.`;
  if (schedule.running_since) return `${code} is running.`;
  if (schedule.orphaned) return `No live pod declares ${code}.`;
  if (schedule.error) return `${code} cannot be scheduled.`;
  if (schedule.name !== undefined) return `${code} is enabled.`;
  if (!run) return `${code} has not run yet.`;
  const at = withPreposition(times.date(run.slot, hasSeconds(schedule)));
  return {
    success: `${code} succeeded ${at}.`,
    failure: `${code} failed ${at}.`,
    skipped: `${code} skipped its run ${at}.`,
  }[run.result];
}

export function scheduleLead(schedule: Schedule, times: TimeFormatter): string {
  const { enabled, disabled, running_since, next_run_at } = schedule;
  const run = statusRun(schedule);
  if (schedule.error) return `“${schedule.error}”. The schedule will not run until its cron expression is fixed.`;
  if (!enabled)
    return disabled
      ? `Disabled by ${disabled.actor} ${withPreposition(times.date(disabled.at))}${disabled.reason ? `: “${disabled.reason}”` : ''}.`
      : '';
  const next = next_run_at
    ? `The next run is ${withPreposition(times.date(next_run_at, hasSeconds(schedule)))}.`
    : 'No next run is scheduled.';
  if (running_since) return `Running since ${times.date(running_since)}. ${next}`;
  if (schedule.name !== undefined) return `Dynamic schedule created by your application. ${next}`;
  const message = run && runMessage(run);
  return `${message ? (run.error ? `“${message}”. ` : `${capitalize(message)}. `) : ''}${next}`;
}
