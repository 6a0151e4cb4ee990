/** Texts and input handling for the search dialog. */
import type { SearchResult, Job } from '../../../admin/contract/index.js';
import { stateText } from './job_detail.js';
import { capitalize, countText, joinWithAnd, numberWord } from './numbers.js';
import type { TimeFormatter } from './dates_and_durations.js';

/** Variants of pasted text to search for: unchanged, without surrounding punctuation, and in upper case. */
export function searchVariants(text: string): string[] {
  const bare = text.replaceAll(/^[^\p{L}\p{N}]+|[^\p{L}\p{N}]+$/gu, '');
  return [...new Set([text, bare, bare.toUpperCase()])].filter((variant) => variant !== '');
}

/** Returns the jobs' ordering key if they all have the same one. */
export function commonKey(jobs: readonly Job[]): string | undefined {
  const [first] = jobs;
  return first?.key !== undefined && jobs.every(({ key }) => key === first.key) ? first.key : undefined;
}

/**
 * Builds the "no results" message. If the search covered only the newest waiting jobs, the message says so. Otherwise
 * the user could conclude that the job does not exist, and enqueue a duplicate.
 */
export const noResultsText = (text: string, { only_newest }: Pick<SearchResult, 'only_newest'>): string =>
  only_newest === undefined
    ? `No waiting, running or dead jobs match “${text}”.`
    : `No match for “${text}” in running jobs, dead jobs or the newest ${countText(only_newest)} waiting jobs.`;

/** A shortened summary describes this many unfinished jobs. The search results below the summary list all jobs. */
const SUMMARY_JOBS = 3;

/**
 * Summarizes the jobs of one ordering key: "The invoice failed, dead since 02:41; the mail is queued."
 *
 * For each target, the summary describes the job with the highest `version`. If that job is still waiting or running
 * and an older job is dead, the summary describes the dead job instead.
 */
export function keySummary(
  jobs: readonly Job[],
  names: Readonly<Record<string, string>>,
  times: TimeFormatter,
): string {
  const newest = new Map<string, Job>();
  for (const job of jobs) {
    const current = newest.get(job.target);
    if (!current || takesPriority(job, current) || (job.version > current.version && !takesPriority(current, job)))
      newest.set(job.target, job);
  }
  const parts = sortBySeverity([...newest.values()]).map((job) => ({
    name: names[job.target] ? `the ${names[job.target]}` : job.target,
    job,
  }));
  const unfinished = parts
    .filter(({ job }) => job.status !== 'DONE')
    .map(({ name, job }) => `${name} ${statePhrase(job, times)}`);
  const others = unfinished.length - SUMMARY_JOBS;
  const shortened =
    others > 1
      ? [...unfinished.slice(0, SUMMARY_JOBS), `${numberWord(others)} others are waiting or running`]
      : unfinished;
  const succeeded = parts.filter(({ job }) => job.status === 'DONE').map(({ name }) => name);
  const done = succeeded.length > 0 ? [`${joinWithAnd(succeeded)} succeeded`] : [];
  const text = `${[...shortened, ...done].join('; ')}.`;
  return text.startsWith('the ') ? capitalize(text) : text; // never capitalize a target name
}

/**
 * True if the first argument is a dead job and the second is a waiting or running job. The search summary then names
 * the dead job, because it needs attention.
 */
const takesPriority = (dead: Job, other: Job): boolean =>
  dead.status === 'DEAD' && !['DEAD', 'DONE'].includes(other.status);

const RANK = { DEAD: 0, RUNNING: 1, PENDING: 2, DONE: 3 };
export const sortBySeverity = (jobs: readonly Job[]): Job[] => jobs.toSorted((a, b) => RANK[a.status] - RANK[b.status]);

function statePhrase(job: Job, times: TimeFormatter): string {
  const text = stateText(job, times);
  return job.status === 'DEAD' ? text.replace(/^rejected/, 'was rejected') : `is ${text}`;
}

/** Interprets filter input as a target if a target has that name, and otherwise as an ordering key. */
export function parseFilterInput(text: string, targets: readonly string[]): { target: string } | { key: string } {
  const target = targets.find((name) => name.toLowerCase() === text.toLowerCase());
  return target === undefined ? { key: text } : { target };
}
