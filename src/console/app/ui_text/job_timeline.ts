/** Builds a job's timeline (runs, waits and current state) from its first failure and its most recent failures. */
import type { JobDetail, Run } from '../../../admin/contract/index.js';
import { countRuns } from './job_detail.js';
import { podName } from './pods.js';
import { plural } from './numbers.js';
import { msOf, SECOND, formatDuration, type TimeFormatter } from './dates_and_durations.js';

export interface TimelineEvent {
  kind: 'start' | 'run' | 'gap' | 'retry' | 'end' | 'dead' | 'now';
  at?: string;
  title: string;
  /** The error of a failed run. */
  error?: string;
  note?: string;
  /** How long the job waited after this event. */
  wait_ms?: number;
}

export function buildTimeline(job: JobDetail, times: TimeFormatter): TimelineEvent[] {
  const runs = runsOf(job);
  const numbered = numberRuns(runs, job);
  const events: TimelineEvent[] = [
    { kind: 'start', at: job.created_at, title: 'Enqueued', note: actorText(job.actor) },
  ];
  numbered.forEach(({ run, number }, i) => {
    const before = numbered[i - 1];
    const omitted = number - (before?.number ?? 0) - 1;
    if (omitted > 0) events.push({ kind: 'gap', title: `${plural(omitted, 'more run')}`, note: 'not retained' });
    events.push({
      kind: 'run',
      at: run.at,
      title: `Run ${number}`,
      error: run.error ?? run.class,
      note: `took ${formatDuration(run.ms)} on ${podName(run.pod)}`,
    });
  });
  if (job.retried_at) insertByTime(events, { kind: 'retry', at: job.retried_at, title: 'Retried manually' });
  events.push(finalEvent(job, (numbered.at(-1)?.number ?? 0) + 1, times));
  return withWaits(
    events,
    numbered.map(({ run }) => run),
  );
}

/** Returns the failed runs, oldest first. Adds `first_failure` only if `history` does not already contain it. */
function runsOf({ history = [], first_failure: first }: JobDetail): Run[] {
  const runs = history.toSorted((a, b) => msOf(a.at) - msOf(b.at));
  return first && !runs.some(({ at }) => at === first.at) ? [first, ...runs] : runs;
}

/**
 * Gives each run its attempt number. A job stores only its first run and its last few runs. The first run is number 1,
 * and the others are numbered backwards from the total number of runs.
 */
function numberRuns(runs: readonly Run[], job: JobDetail): { run: Run; number: number }[] {
  const ended = Math.max(runs.length, countRuns(job));
  return runs.map((run, i) => ({ run, number: i === 0 ? 1 : ended - (runs.length - 1 - i) }));
}

function insertByTime(events: TimelineEvent[], event: TimelineEvent): void {
  const next = events.findIndex(({ at }) => at !== undefined && msOf(at) > msOf(event.at!));
  events.splice(next < 0 ? events.length : next, 0, event);
}

function finalEvent(job: JobDetail, next: number, { now }: TimeFormatter): TimelineEvent {
  if (job.status === 'DEAD') {
    const exhausted = job.max_attempts !== undefined && job.attempts >= job.max_attempts;
    const note = exhausted ? `all ${plural(job.attempts, 'attempt')} used` : 'needs a manual retry or skip';
    return {
      kind: 'dead',
      at: job.closed_at,
      title: 'Dead',
      note: job.attempts === 1 && exhausted ? 'only 1 attempt allowed' : note,
    };
  }
  if (job.status === 'DONE') return { kind: 'end', at: job.closed_at, title: 'Done' };
  if (job.status === 'RUNNING') return { kind: 'now', at: job.started_at, title: `Run ${next}`, note: 'in progress' };
  const due = msOf(job.next_run_at) > now ? { at: job.next_run_at } : {};
  return {
    kind: 'now',
    ...due,
    title: job.attempts > 0 ? 'Next attempt' : 'First attempt',
    note: due.at ? undefined : 'queued',
  };
}

/** Sets each event's `wait_ms` to the time between its end and the start of the next event. */
function withWaits(events: TimelineEvent[], runs: readonly Run[]): TimelineEvent[] {
  const startTime = ({ at, kind }: TimelineEvent): number | undefined => {
    if (at === undefined) return undefined;
    return msOf(at) - (kind === 'run' ? (runs.find((run) => run.at === at)?.ms ?? 0) : 0);
  };
  return events.map((event, i) => {
    const next = events[i + 1];
    const until = next && !['dead', 'end', 'gap'].includes(next.kind) ? startTime(next) : undefined;
    const wait = event.at === undefined || until === undefined ? 0 : until - msOf(event.at);
    return wait >= SECOND ? { ...event, wait_ms: Math.round(wait / SECOND) * SECOND } : event;
  });
}

/**
 * Returns "by <name>" for the user who enqueued the job. The application defines the shape of `actor`, so this tries
 * common field names.
 */
export function actorText(actor: Record<string, unknown> | undefined): string | undefined {
  const name = ['name', 'email', 'username', 'login', 'id', 'type']
    .map((key) => actor?.[key])
    .find((value) => typeof value === 'string');
  return typeof name === 'string' ? `by ${name}` : undefined;
}
