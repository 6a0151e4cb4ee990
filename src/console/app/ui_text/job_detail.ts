/** Headline and summary texts for the job detail page. */
import type { Job, JobDetail } from '../../../admin/contract/index.js';
import { explainFailure, isOutcomeUnknown, explainWait } from './job_lists.js';
import { withPreposition } from './health_issues.js';
import { capitalize, exactly, plural } from './numbers.js';
import { podName } from './pods.js';
import { msOf, formatDuration, type TimeFormatter } from './dates_and_durations.js';

/**
 * Counts a dead job's runs. `attempts` counts only the runs that definitely failed, so add one if the outcome of the
 * last run is unknown.
 */
export const countRuns = ({ attempts, death }: Pick<Job, 'attempts' | 'death'>): number =>
  attempts + (isOutcomeUnknown(death?.class) ? 1 : 0);

/** Returns the name (`code`) of the schedule that created the job, if any. */
export function scheduleOf({ target, headers }: Pick<JobDetail, 'target' | 'headers'>): string | undefined {
  if (target.startsWith('schedule:')) return target.slice('schedule:'.length);
  return headers?.['schedule'] === undefined || !headers['slot'] ? undefined : `${target}/${headers['schedule']}`;
}

export interface Headline {
  icon: 'dead' | 'late' | 'running' | 'success' | 'retry' | 'paused' | 'limit' | 'behind' | 'slot';
  title: string;
  lead: string;
}

/** Returns `The invoice for DO-48213`, or `The http:invoices job for DO-48213` if the target has no display name. */
export function jobName({ target, key }: Pick<Job, 'target' | 'key'>, names: Readonly<Record<string, string>>): string {
  const name = names[target] ?? `${target} job`;
  return key === undefined ? `This ${name}` : `The ${name} for ${key}`;
}

export function jobHeadline(job: JobDetail, names: Readonly<Record<string, string>>, times: TimeFormatter): Headline {
  const name = jobName(job, names);
  if (job.status === 'DEAD') return deadHeadline(job, name, times);
  if (job.status === 'RUNNING') return runningHeadline(job, name, times);
  if (job.status === 'DONE') {
    const kept = job.expire_at ? ` Retained until ${times.date(job.expire_at)}.` : '';
    const done = job.closed_at ? ` ${withPreposition(times.date(job.closed_at))}` : '';
    const attemptsText = job.attempts > 0 ? ` on attempt ${job.attempts + 1}` : '';
    return { icon: 'success', title: `${name} succeeded.`, lead: `Completed${done}${attemptsText}.${kept}` };
  }
  const { icon, text, advice } = explainWait(job, times);
  const lead = `${capitalize(text)}.${advice ? ` ${capitalize(advice)}.` : ''}`;
  const attemptsSoFar = job.attempts > 0 ? ` ${plural(job.attempts, 'attempt')} so far.` : '';
  return { icon, title: `${name} is waiting.`, lead: `${lead}${attemptsSoFar}` };
}

function deadHeadline(job: JobDetail, name: string, times: TimeFormatter): Headline {
  const death = job.death?.class ?? 'unknown';
  const error = job.last_error ?? job.death?.error; // in `death.error`, numbers are replaced with `#`
  const { delivery } = explainFailure(death, exactly(1));
  const title = { answered: 'failed', rejected: 'was rejected', lease_expired: 'may be partly done' }[death as string];
  const attemptsText = countRuns(job) > 1 ? ` after ${plural(countRuns(job), 'attempt')}` : '';
  const within =
    job.closed_at && countRuns(job) > 1 ? ` in ${formatDuration(msOf(job.closed_at) - msOf(job.created_at))}` : '';
  const errorText = error ? `Last error: “${error}”${attemptsText}${within}.` : '';
  const deliveryText = isOutcomeUnknown(death)
    ? `Delivery status unknown. Dead${job.closed_at ? ` since ${times.date(job.closed_at)}` : ''}.`
    : delivery;
  const blockingText = job.holds_key ? ' It blocks later jobs with the same key.' : '';
  const nextStep = `The job stays dead until you retry or skip it.${blockingText}`;
  return {
    icon: 'dead',
    title: `${name} ${title ?? 'may have been delivered'}.`,
    lead: `${errorText} ${deliveryText} ${nextStep}`.trim(),
  };
}

function runningHeadline(job: JobDetail, name: string, times: TimeFormatter): Headline {
  const since = job.started_at ? ` since ${times.date(job.started_at)}` : '';
  const { cancel_requested: cancel, progress } = job;
  if (cancel) {
    const lead = `Cancelled by ${cancel.actor} ${withPreposition(times.date(cancel.at))}. Waiting for the handler to stop.`;
    return { icon: 'running', title: `${name} is being cancelled.`, lead };
  }
  const progressText = progress
    ? ` Progress: ${Math.floor(progress.percent)}%${progress.note ? ` (${progress.note})` : ''}.`
    : '';
  const podText = job.claimed_by ? ` on ${podName(job.claimed_by)}` : '';
  return { icon: 'running', title: `${name} is running.`, lead: `Running${since}${podText}.${progressText}` };
}

/** A short status text for a job in search results, or in the list of jobs with the same ordering key. */
export function stateText(job: Job, times: TimeFormatter): string {
  if (job.status === 'DONE') return `done ${times.date(job.closed_at ?? job.updated_at)}`;
  if (job.status === 'RUNNING') return job.started_at ? `running since ${times.date(job.started_at)}` : 'running';
  if (job.status === 'PENDING') return explainWait({ ...job, last_error: undefined }, times).text;
  const outcome = isOutcomeUnknown(job.death?.class)
    ? 'may have been delivered'
    : job.death?.class === 'rejected'
      ? 'rejected'
      : 'failed';
  return `${outcome}, dead since ${times.date(job.closed_at ?? job.updated_at)}`;
}
