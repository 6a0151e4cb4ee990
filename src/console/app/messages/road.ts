/** The road of one job: when it ran, when it waited, how it ended. From its newest failures and the first one. */
import type { JobDetail, Run } from '../../../admin/contract/index.js';
import { triesOf } from './job.js';
import { podName } from './pods.js';
import { plural } from './numbers.js';
import { msOf, SECOND, span, type Times } from './times.js';

export interface Stop {
  kind: 'start' | 'run' | 'gap' | 'retry' | 'end' | 'dead' | 'now';
  at?: string;
  title: string;
  /** What came out of a run. */
  error?: string;
  small?: string;
  /** How long it waited after it. */
  wait_ms?: number;
}

export function roadOf(job: JobDetail, times: Times): Stop[] {
  const runs = runsOf(job);
  const numbered = numberRuns(runs, job);
  const stops: Stop[] = [{ kind: 'start', at: job.created_at, title: 'Enqueued', small: actorText(job.actor) }];
  numbered.forEach(({ run, number }, i) => {
    const before = numbered[i - 1];
    const left = number - (before?.number ?? 0) - 1;
    if (left > 0) stops.push({ kind: 'gap', title: `${plural(left, 'more run')}`, small: 'not kept' });
    stops.push({
      kind: 'run',
      at: run.at,
      title: `Run ${number}`,
      error: run.error ?? run.class,
      small: `after ${span(run.ms)} on ${podName(run.pod)}`,
    });
  });
  if (job.retried_at) insertByTime(stops, { kind: 'retry', at: job.retried_at, title: 'Retried by hand' });
  stops.push(endOf(job, (numbered.at(-1)?.number ?? 0) + 1, times));
  return withWaits(
    stops,
    numbered.map(({ run }) => run),
  );
}

/** Oldest first, each once: the first failure may be the oldest of the history. */
function runsOf({ history = [], first_failure: first }: JobDetail): Run[] {
  const runs = history.toSorted((a, b) => msOf(a.at) - msOf(b.at));
  return first && !runs.some(({ at }) => at === first.at) ? [first, ...runs] : runs;
}

/** The newest run that failed has the number of attempts; one that runs now is not among them. */
function numberRuns(runs: readonly Run[], job: JobDetail): { run: Run; number: number }[] {
  const ended = Math.max(runs.length, triesOf(job));
  return runs.map((run, i) => ({ run, number: i === 0 ? 1 : ended - (runs.length - 1 - i) }));
}

function insertByTime(stops: Stop[], stop: Stop): void {
  const next = stops.findIndex(({ at }) => at !== undefined && msOf(at) > msOf(stop.at!));
  stops.splice(next < 0 ? stops.length : next, 0, stop);
}

function endOf(job: JobDetail, next: number, { now }: Times): Stop {
  if (job.status === 'DEAD') {
    const spent = job.max_attempts !== undefined && job.attempts >= job.max_attempts;
    const small = spent ? `all ${plural(job.attempts, 'attempt')} are used up` : 'waits for somebody to decide';
    return {
      kind: 'dead',
      at: job.closed_at,
      title: 'Dead',
      small: job.attempts === 1 && spent ? 'its only attempt' : small,
    };
  }
  if (job.status === 'DONE') return { kind: 'end', at: job.closed_at, title: 'Done' };
  if (job.status === 'RUNNING') return { kind: 'now', at: job.started_at, title: `Run ${next}`, small: 'under way' };
  const due = msOf(job.next_run_at) > now ? { at: job.next_run_at } : {};
  return {
    kind: 'now',
    ...due,
    title: job.attempts > 0 ? 'Next try' : 'Its turn',
    small: due.at ? undefined : 'waits for it',
  };
}

/** The time between the end of a stop and the start of the next run. */
function withWaits(stops: Stop[], runs: readonly Run[]): Stop[] {
  const begins = ({ at, kind }: Stop): number | undefined => {
    if (at === undefined) return undefined;
    return msOf(at) - (kind === 'run' ? (runs.find((run) => run.at === at)?.ms ?? 0) : 0);
  };
  return stops.map((stop, i) => {
    const next = stops[i + 1];
    const until = next && !['dead', 'end', 'gap'].includes(next.kind) ? begins(next) : undefined;
    const wait = stop.at === undefined || until === undefined ? 0 : until - msOf(stop.at);
    return wait >= SECOND ? { ...stop, wait_ms: Math.round(wait / SECOND) * SECOND } : stop;
  });
}

/** The host says who caused a job in a form of its own. */
export function actorText(actor: Record<string, unknown> | undefined): string | undefined {
  const name = ['name', 'email', 'username', 'login', 'id', 'type']
    .map((key) => actor?.[key])
    .find((value) => typeof value === 'string');
  return typeof name === 'string' ? `by ${name}` : undefined;
}
