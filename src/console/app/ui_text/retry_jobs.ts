/** Warnings shown before a retry, and the progress and result texts shown after it. */
import type { Count, Target, TargetDetail } from '../../../admin/contract/index.js';
import { countText, numberOf, plural, singularOrPlural } from './numbers.js';
import { msOf } from './dates_and_durations.js';

export interface Check {
  icon: 'success' | 'late' | 'paused' | 'behind' | 'dead';
  /** Highlights the item as a warning. */
  warning: boolean;
  text: string;
  /** Label of a checkbox that the user must tick to continue. */
  confirm?: string;
}

/**
 * Tells whether a retry would send outdated jobs. A dead job is outdated if another job with the same ordering key and
 * a higher `version` was already sent. The field `checked` counts the dead jobs that were examined, and the field
 * `count` counts the outdated ones.
 */
export interface NewerVersionCheck {
  count: number;
  checked: number;
  /** True if at least one of the examined dead jobs has an ordering key. */
  keyed: boolean;
  /**
   * True if a search for newer versions of a job returned incomplete results, so a newer version may have been missed.
   */
  more: boolean;
  /** The earliest time at which one of the examined jobs became DEAD. */
  died_at: number;
}

interface RetryContext {
  total: Count;
  /** Selected jobs that may already have been delivered. */
  maybe_delivered: Count;
  newer?: NewerVersionCheck;
  target?: Target & Pick<TargetDetail, 'settings'>;
  now: number;
}

export function retryChecks({ total, maybe_delivered, newer, target, now }: RetryContext): Check[] {
  const them = singularOrPlural(maybe_delivered, 'it', 'them');
  const subject =
    numberOf(maybe_delivered) < numberOf(total)
      ? `${countText(maybe_delivered)} of them`
      : singularOrPlural(total, 'This job', 'These jobs');
  const checks: Check[] = [
    numberOf(maybe_delivered) > 0
      ? {
          icon: 'late',
          warning: true,
          text: `${subject} may already have been delivered. Check the receiver first: a retry may duplicate ${them}.`,
          confirm: `The receiver does not have ${them}, or can handle duplicates`,
        }
      : { icon: 'success', warning: false, text: rejectedText(target) },
  ];
  if (newer && newer.count > 0) {
    const { count, checked } = newer;
    const affected = checked < numberOf(total) ? `${count} of the newest ${checked} jobs` : plural(count, 'job');
    const finding = `A newer version was already sent for ${affected}`;
    checks.push({
      icon: 'behind',
      warning: true,
      text: `${finding}. A retry delivers the older version out of order.`,
    });
  } else if (newer?.keyed && !(checkedAll(newer, total) && now - newer.died_at < retentionMs(target)))
    checks.push({
      icon: 'behind',
      warning: false,
      text: 'A newer version of the same key may have been sent. If so, a retry delivers the older version out of order.',
    });
  const targetStatus = target && targetCheck(target, total, now);
  return targetStatus ? [...checks, targetStatus] : checks;
}

const checkedAll = ({ checked, more }: NewerVersionCheck, total: Count): boolean => checked >= numberOf(total) && !more;

/**
 * How long the target keeps completed jobs. Once a completed job is deleted, the console can no longer warn that this
 * job was a newer version of a dead job.
 */
const retentionMs = (target: RetryContext['target']): number => target?.settings?.keep_done_ms ?? 0;

/**
 * Says that the receiver rejected the jobs. The text promises "no duplicates" only for at-most-once delivery. With
 * at-least-once delivery, an earlier attempt may have been delivered even though the last attempt failed.
 */
const rejectedText = (target: Target | undefined): string =>
  target?.delivery_mode === 'at_most_once'
    ? 'No risk of duplicates: the receiver rejected every attempt.'
    : 'The receiver rejected the last attempt.';

/**
 * How long it takes until all pods know that a target is paused. Pods poll the target's state every 10 s, and the rest
 * is a margin for slow queries.
 */
const PAUSE_PROPAGATION_MS = 15_000;

function targetCheck({ name, state, since, last_hour }: Target, total: Count, now: number): Check | undefined {
  if (state === 'paused') {
    const waits = singularOrPlural(total, 'the job will wait', 'the jobs will wait');
    const justPaused = since !== undefined && now - msOf(since) < PAUSE_PROPAGATION_MS;
    const text = justPaused
      ? `${name} was just paused. Wait 15 seconds, or some jobs may still be sent.`
      : `${name} is paused: ${waits} until it is resumed.`;
    return { icon: 'paused', warning: true, text };
  }
  const { succeeded, failed, dead } = last_hour;
  if (succeeded > 0 && failed + dead > 0) {
    const text = `In the last hour, ${plural(succeeded, 'job')} succeeded and ${countText(failed + dead)} failed. Check that the cause is fixed.`;
    return { icon: 'late', warning: false, text };
  }
  if (succeeded > 0) {
    return {
      icon: 'success',
      warning: false,
      text: `The target is working: ${plural(succeeded, 'job')} succeeded in the last hour.`,
    };
  }
  if (failed + dead === 0) return undefined;
  return { icon: 'late', warning: true, text: 'No jobs succeeded in the last hour. Check that the cause is fixed.' };
}

/** The user can first retry this many jobs as a test, before retrying the rest. */
export const TRIAL_SIZE = 5;

export interface Outcome {
  done: number;
  waiting: number;
  running: number;
  dead: number;
  /** Jobs deleted by an admin or by the application. */
  removed: number;
  /** Jobs that no longer exist. It is unknown whether they succeeded or were deleted. */
  gone: number;
}

export interface ProgressMessage {
  title: string;
  text: string;
  finished: boolean;
  success: boolean;
}

/** Counts of selected jobs that were not retried, by reason. */
export interface ExcludedJobs {
  /** Jobs that another user changed first, or that became DEAD again after the list was loaded. */
  missed: number;
  /** Jobs whose deadline for starting (`start_before`) has passed. */
  late: Count;
  /** Jobs that the throttled retry would start after their `start_before` deadline. */
  slow: Count;
}

export const totalJobs = ({ done, waiting, running, dead, removed, gone }: Outcome): number =>
  done + waiting + running + dead + removed + gone;

/**
 * Describes the progress of a retry. `count` is the number of retried jobs. If there are many, `outcome` covers only a
 * part of them.
 */
export function retryProgressMessage(outcome: Outcome, count: number, excluded?: ExcludedJobs): ProgressMessage {
  const { done, waiting, running, dead, removed, gone } = outcome;
  const total = totalJobs(outcome);
  const inProgress = waiting + running;
  const finished = inProgress === 0;
  const parts = [
    `${countText(done)} succeeded`,
    inProgress > 0 && `${countText(inProgress)} in progress`,
    `${countText(dead)} dead again`,
    removed > 0 && `${countText(removed)} deleted`,
    gone > 0 && `${countText(gone)} not found (delivered, expired or deleted)`,
    ...(excluded ? excludedTexts(excluded) : []),
  ];
  const text = `${count > total ? `First ${total}: ` : ''}${parts.filter(Boolean).join(' · ')}`;
  const title = finished && count <= total ? resultTitle(outcome) : `Retried ${plural(count, 'job')}.`;
  return { title, text, finished, success: finished && dead + gone === 0 };
}

const excludedTexts = ({ missed, late, slow }: ExcludedJobs): (string | false)[] => [
  missed > 0 && missedText(missed),
  numberOf(late) > 0 && `${countText(late)} past the start deadline: skip ${singularOrPlural(late, 'it', 'them')}`,
  numberOf(slow) > 0 && `${countText(slow)} excluded: would miss the start deadline at this rate`,
];

const missedText = (missed: number): string =>
  `${countText(missed)} excluded: changed or failed again since you selected ${missed === 1 ? 'it' : 'them'}`;

function resultTitle({ done, dead, removed, gone }: Outcome): string {
  const total = done + dead + removed + gone;
  const subject = total === 1 ? 'The job' : `All ${countText(total)}`;
  if (gone > 0) return `${subject} finished.`;
  if (done === total) return `${subject} succeeded.`;
  if (dead === total) return `${subject} failed again.`;
  if (removed === total) return `${subject} ${singularOrPlural(total, 'was', 'were')} deleted.`;
  return `${countText(done)} of ${countText(total)} succeeded.`;
}

export const skipResultMessage = (count: number, missed: number): { title: string; text: string } => ({
  title: `Skipped ${plural(count, 'job')}.`,
  text: missed > 0 ? `${missedText(missed)}.` : '',
});

/** Describes the outcome of a retry in a short phrase, for the audit log. */
export function outcomeText(outcome: Outcome, count: number): string {
  const { title, text, finished } = retryProgressMessage(outcome, count);
  return finished && outcome.gone === 0 && !title.startsWith('Retried')
    ? `${title.charAt(0).toLowerCase()}${title.slice(1, -1)}`
    : text;
}
