/**
 * The stream that says when something changed: one per tab, none while nobody looks. Read with `fetch`, because an
 * `EventSource` cannot send a token.
 */
import { ageOf, machineTime } from '../state/clock.js';
import { isLive, onLive } from '../state/preferences.js';
import { request } from './client.js';
import type { Pulse } from '../../../admin/contract/index.js';
import { isKnown, isLost, onReturn, onSession } from './session.js';

export type Topic = 'jobs' | 'dead' | 'changes';
const TOPICS: readonly Topic[] = ['jobs', 'dead', 'changes'];
const RETRY_MS = 5_000;

const listeners = new Set<() => void>();
export function onPulse(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

let last: Partial<Pulse> = {};
const told_at = new Map<string, number>();
/** Since a change of one of these was told, also to a view that was opened later. */
export const sinceTold = (topics: readonly string[]): number =>
  Math.min(...topics.map((topic) => ageOf(told_at.get(topic) ?? 0)));

function tell(pulse: Pulse): void {
  for (const topic of TOPICS) {
    if (pulse[topic] !== undefined && pulse[topic] !== last[topic]) told_at.set(topic, machineTime());
  }
  last = { ...last, ...pulse };
  for (const listener of listeners) listener();
}

let open: AbortController | undefined;
let timer: ReturnType<typeof setTimeout> | undefined;

const wanted = (): boolean => !document.hidden && isLive() && isKnown() && !isLost();

/** Opens or closes the stream, as it is wanted now. */
function follow(): void {
  if (!wanted()) {
    open?.abort();
    open = undefined;
  } else if (!open) {
    clearTimeout(timer);
    open = new AbortController();
    const mine = open;
    void listen(mine.signal)
      .catch(() => undefined) // the next question tells whether anybody is there
      .then(() => {
        if (open !== mine) return;
        open = undefined;
        timer = setTimeout(follow, RETRY_MS);
      });
  }
}

async function listen(signal: AbortSignal): Promise<void> {
  const { body } = await request('events', { signal });
  if (!body) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const events = (rest + value).split(/\r?\n\r?\n/);
    rest = events.pop()!;
    for (const event of events) {
      const data = /^data: ?(.+)$/m.exec(event)?.[1];
      if (data && /^event: ?pulse$/m.test(event)) tell(JSON.parse(data) as Pulse);
    }
  }
}

document.addEventListener('visibilitychange', follow);
onLive(follow);
onSession(follow);
onReturn(follow);
