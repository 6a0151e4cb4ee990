/** What support asks first: where is order X? In words that can be passed on. */
import type { Found, Job } from '../../../admin/contract/index.js';
import { stateText } from './job.js';
import { capital, countText, listed, numberWord } from './numbers.js';
import type { Times } from './times.js';

/** What a text out of a mail may mean: as it is, without what stands around it, in capitals. */
export function formsOf(text: string): string[] {
  const bare = text.replaceAll(/^[^\p{L}\p{N}]+|[^\p{L}\p{N}]+$/gu, '');
  return [...new Set([text, bare, bare.toUpperCase()])].filter((form) => form !== '');
}

/** All that was found has one key: it is the story of one order. */
export function oneStory(jobs: readonly Job[]): string | undefined {
  const [first] = jobs;
  return first?.key !== undefined && jobs.every(({ key }) => key === first.key) ? first.key : undefined;
}

/** Whoever is told that an order does not wait sends it again: so it is said only if everything was looked at. */
export const nothingText = (text: string, { only_newest }: Pick<Found, 'only_newest'>): string =>
  only_newest === undefined
    ? `Nothing waits, runs or is dead under “${text}”.`
    : `Nothing runs or is dead under “${text}”, nor is it among the newest ${countText(only_newest)} that wait.`;

/** The list below tells the rest. */
const TOLD = 3;

/** "The invoice failed, dead since 02:41; the mail waits." Of each target the newest version counts, or a dead one before it. */
export function storyText(jobs: readonly Job[], names: Readonly<Record<string, string>>, times: Times): string {
  const newest = new Map<string, Job>();
  for (const job of jobs) {
    const known = newest.get(job.target);
    if (!known || holds(job, known) || (job.version > known.version && !holds(known, job))) newest.set(job.target, job);
  }
  const parts = troubleFirst([...newest.values()]).map((job) => ({
    name: names[job.target] ? `the ${names[job.target]}` : job.target,
    job,
  }));
  const open = parts.filter(({ job }) => job.status !== 'DONE').map(({ name, job }) => `${name} ${said(job, times)}`);
  const others = open.length - TOLD;
  const troubled = others > 1 ? [...open.slice(0, TOLD), `${numberWord(others)} others wait or run`] : open;
  const well = parts.filter(({ job }) => job.status === 'DONE').map(({ name }) => name);
  const done = well.length > 0 ? [`${listed(well)} went through`] : [];
  const text = `${[...troubled, ...done].join('; ')}.`;
  return text.startsWith('the ') ? capital(text) : text; // names of targets stay as they are
}

/** A dead job needs somebody, whatever still waits: unless a later version went through. */
const holds = (dead: Job, other: Job): boolean => dead.status === 'DEAD' && !['DEAD', 'DONE'].includes(other.status);

const RANK = { DEAD: 0, RUNNING: 1, PENDING: 2, DONE: 3 };
export const troubleFirst = (jobs: readonly Job[]): Job[] => jobs.toSorted((a, b) => RANK[a.status] - RANK[b.status]);

function said(job: Job, times: Times): string {
  const text = stateText(job, times);
  if (job.status !== 'PENDING') return text.replace(/^refused/, 'was refused');
  return /^(tries|was|waits|is)/.test(text) ? text : /^(behind|until)/.test(text) ? `waits ${text}` : `waits: ${text}`;
}

/** What a text in the field of the job list means: the name of a target that is known, or else a key. */
export function narrowBy(text: string, targets: readonly string[]): { target: string } | { key: string } {
  const target = targets.find((name) => name.toLowerCase() === text.toLowerCase());
  return target === undefined ? { key: text } : { target };
}
