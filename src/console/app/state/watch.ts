/** The console stays with a change: it is over when its jobs have ended, not when the request has. */
import { ApiError, query, read } from '../api/client.js';
import type { AuditRow, Count, Job, List } from '../../../admin/contract/index.js';
import { countWaiting, type Cancelled } from '../api/bulk.js';
import { exactly, numberOf } from '../messages/numbers.js';
import type { LeftOut, Outcome } from '../messages/retry.js';
import { now } from './clock.js';
import type { Pick } from './selection.js';
import { store, useStore } from './store.js';

export interface Watched {
  change: 'retry' | 'cancel';
  /** How many were changed. */
  count: number;
  /** Of a retry, what became of them; of a cancel, what became of those that were left alone. */
  outcome: Outcome;
  /** What was selected as well and is not done yet. */
  rest?: readonly Pick[];
  /** Of those that were selected, so many were not changed. */
  left?: LeftOut;
  /** Of a cancel: those that it did not get to. */
  remaining?: Count;
}

/** What a question would have said that nobody looks at any more. */
export interface Said {
  title: string;
  text: string;
}

/** At first; then ever more rarely: what waits for a paused target may wait for days. */
const EVERY_MS = 1_500;
const CALM_MS = 30_000;

const watched = store<Watched | Said | undefined>(undefined);
export const useWatched = (): Watched | Said | undefined => useStore(watched);

let timer: ReturnType<typeof setTimeout> | undefined;
export function stopWatching(): void {
  clearTimeout(timer);
  watched.set(undefined);
}

export function tell(said: Said): void {
  clearTimeout(timer);
  watched.set(said);
}

/** Asks until all have ended. */
function follow(first: Watched, ask: () => Promise<Outcome>): void {
  clearTimeout(timer);
  watched.set(first);
  const look = async (): Promise<void> => {
    const before = watched.get() as Watched;
    // What cannot be asked for now is asked for again.
    const outcome = document.hidden ? before.outcome : await ask().catch(() => before.outcome);
    if (watched.get() !== before) return; // somebody closed it, or changed more
    watched.set({ ...first, outcome });
    goOn(outcome);
  };
  let wait = EVERY_MS;
  const goOn = ({ waiting, running }: Outcome): void => {
    if (waiting + running > 0) timer = setTimeout(() => void look(), wait);
    wait = Math.min(wait * 1.2, CALM_MS);
  };
  goOn(first.outcome);
}

interface Retried extends LeftOut {
  count: number;
  actions: readonly string[];
  ids: readonly string[];
}

export function watchRetried(retried: Retried, rest?: readonly Pick[]): void {
  const { count, missed, late, slow } = retried;
  const ended = new Map<string, Outcome>();
  const left = { missed, late, slow };
  const first = { change: 'retry', count, left, outcome: { ...NONE, waiting: count }, rest } as const;
  follow(first, () => outcomeOf(retried, ended));
}

/** Those that were being sent go through, or wait for their next try: then they can still be cancelled. */
export function watchCancelled({ count, left, remaining }: Cancelled, target: string): void {
  const rest = left.map((id) => ({ id, ...exactly(1), name: 'the job that was being sent', target, seen_at: now() }));
  const outcome = { ...NONE, waiting: left.length };
  follow({ change: 'cancel', count, outcome, rest, remaining }, async () => {
    const waiting = numberOf(await countWaiting(rest));
    return { ...NONE, waiting, done: left.length - waiting };
  });
}

const NONE: Outcome = { done: 0, waiting: 0, running: 0, dead: 0, removed: 0, gone: 0 };

/** `ended`: those that need not be asked for again. */
async function outcomeOf({ actions, ids }: Retried, ended: Map<string, Outcome>): Promise<Outcome> {
  const one = async (id: string): Promise<Outcome> => {
    const outcome = ended.get(id) ?? (await outcomeOfOne(id));
    if (outcome.waiting + outcome.running === 0) ended.set(id, outcome);
    return outcome;
  };
  const parts = await Promise.all([...actions.map((id) => read<Outcome>(`audit/${id}/outcome`)), ...ids.map(one)]);
  const sum = (name: keyof Outcome): number => parts.reduce((total, part) => total + part[name], 0);
  return {
    done: sum('done'),
    waiting: sum('waiting'),
    running: sum('running'),
    dead: sum('dead'),
    removed: sum('removed'),
    gone: sum('gone'),
  };
}

const NAMES = { DONE: 'done', PENDING: 'waiting', RUNNING: 'running', DEAD: 'dead' } as const;

/** A job that was delivered is gone, and so is one that was removed since. */
async function outcomeOfOne(id: string): Promise<Outcome> {
  try {
    const { status } = await read<Job>(`jobs/${encodeURIComponent(id)}`);
    return { ...NONE, [NAMES[status]]: 1 };
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 404)) throw error;
    // The change itself knows how the job may have ended.
    const [last] = (await read<List<AuditRow>>(query('audit', { subject: id, limit: 1 }))).data;
    return last ? read<Outcome>(`audit/${last._id}/outcome`) : { ...NONE, gone: 1 };
  }
}
