/** One job: what happened to it, in one sentence and a few more. */
import type { Job, JobDetail } from '../../../admin/contract/index.js';
import { fateOf, inDoubt, whyItWaits } from './jobs.js';
import { when } from './matters.js';
import { capital, exactly, plural } from './numbers.js';
import { podName } from './pods.js';
import { msOf, span, type Times } from './times.js';

/** Runs of a dead job. Attempts are those that failed; the last one of a job in doubt has no answer, and is not among them. */
export const triesOf = ({ attempts, death }: Pick<Job, 'attempts' | 'death'>): number =>
  attempts + (inDoubt(death?.class) ? 1 : 0);

/** The code of the schedule that made it, if one did. */
export function scheduleOf({ target, headers }: Pick<JobDetail, 'target' | 'headers'>): string | undefined {
  if (target.startsWith('schedule:')) return target.slice('schedule:'.length);
  return headers?.['schedule'] === undefined || !headers['slot'] ? undefined : `${target}/${headers['schedule']}`;
}

export interface Headline {
  icon: 'dead' | 'late' | 'running' | 'well' | 'retry' | 'paused' | 'limit' | 'behind' | 'slot';
  title: string;
  lead: string;
}

/** `The invoice for DO-48213`; where people have no name for it, `The http:invoices job for DO-48213`. */
export function jobName({ target, key }: Pick<Job, 'target' | 'key'>, names: Readonly<Record<string, string>>): string {
  const name = names[target] ?? `${target} job`;
  return key === undefined ? `This ${name}` : `The ${name} for ${key}`;
}

export function jobHeadline(job: JobDetail, names: Readonly<Record<string, string>>, times: Times): Headline {
  const name = jobName(job, names);
  if (job.status === 'DEAD') return deadHeadline(job, name, times);
  if (job.status === 'RUNNING') return runningHeadline(job, name, times);
  if (job.status === 'DONE') {
    const kept = job.expire_at ? ` It is kept until ${times.date(job.expire_at)}.` : '';
    const done = job.closed_at ? ` ${when(times.date(job.closed_at))}` : '';
    const tries = job.attempts > 0 ? `, at try ${job.attempts + 1}` : '';
    return { icon: 'well', title: `${name} is done.`, lead: `It ended well${done}${tries}.${kept}` };
  }
  const { icon, text, advice } = whyItWaits(job, times);
  const lead = `${sentenceOf(text)}${advice ? ` ${capital(advice)}.` : ''}`;
  const tried = job.attempts > 0 ? ` It was tried ${plural(job.attempts, 'time')} so far.` : '';
  return { icon, title: `${name} waits.`, lead: `${lead}${tried}` };
}

const sentenceOf = (why: string): string =>
  /^(tries|was|waits|is)/.test(why)
    ? `It ${why}.`
    : /^(behind|until)/.test(why)
      ? `It waits ${why}.`
      : `${capital(why)}.`;

function deadHeadline(job: JobDetail, name: string, times: Times): Headline {
  const death = job.death?.class ?? 'unknown';
  const error = job.last_error ?? job.death?.error; // that of a death has `#` for its numbers
  const { arrived } = fateOf(death, exactly(1));
  const title = { answered: 'failed', rejected: 'was refused', lease_expired: 'may be half done' }[death as string];
  const tries = triesOf(job) > 1 ? ` after ${plural(triesOf(job), 'try', 'tries')}` : '';
  const within = job.closed_at && triesOf(job) > 1 ? ` within ${span(msOf(job.closed_at) - msOf(job.created_at))}` : '';
  const what = error ? `The last word was “${error}”${tries}${within}.` : '';
  const known = inDoubt(death) ? 'Nobody knows whether the receiver has it.' : arrived.replace('.', ',');
  const held = job.holds_key ? ' Later jobs of its key wait until then.' : '';
  const rest = `and nothing runs it again until somebody decides.${held}`;
  return {
    icon: 'dead',
    title: `${name} ${title ?? 'may have arrived'}.`,
    lead: `${what} ${inDoubt(death) ? `${known} It is dead${job.closed_at ? ` since ${times.date(job.closed_at)}` : ''}, ${rest}` : `${known} ${rest}`}`.trim(),
  };
}

function runningHeadline(job: JobDetail, name: string, times: Times): Headline {
  const since = job.started_at ? ` since ${times.date(job.started_at)}` : '';
  const { cancel_requested: cancel, progress } = job;
  if (cancel) {
    const lead = `${cancel.actor} cancelled it ${when(times.date(cancel.at))}; its handler was told to stop.`;
    return { icon: 'running', title: `${name} is told to stop.`, lead };
  }
  const far = progress
    ? ` It is at ${Math.floor(progress.percent)} %${progress.note ? `: ${progress.note}` : ''}.`
    : '';
  const where = job.claimed_by ? ` on ${podName(job.claimed_by)}` : '';
  return { icon: 'running', title: `${name} runs.`, lead: `It runs${since}${where}.${far}` };
}

/** The state of one job among others of its key. */
export function stateText(job: Job, times: Times): string {
  if (job.status === 'DONE') return `done ${times.date(job.closed_at ?? job.updated_at)}`;
  if (job.status === 'RUNNING') return job.started_at ? `runs since ${times.date(job.started_at)}` : 'runs';
  if (job.status === 'PENDING') return whyItWaits({ ...job, last_error: undefined }, times).text;
  const how = inDoubt(job.death?.class) ? 'may have arrived' : job.death?.class === 'rejected' ? 'refused' : 'failed';
  return `${how}, dead since ${times.date(job.closed_at ?? job.updated_at)}`;
}
