/**
 * Receives change notifications from the server as server-sent events. Each visible tab keeps one stream open. The
 * stream is read with `fetch`, because `EventSource` cannot send a bearer token.
 */
import { ageOf, browserTime } from '../state/database_clock.js';
import { isLive, onLive } from '../state/preferences.js';
import { request } from './client.js';
import type { ChangeNotification } from '../../../admin/contract/index.js';
import { isSignedIn, isDisconnected, onReconnect, onSession } from './session.js';

export type Topic = 'jobs' | 'dead' | 'changes';
const TOPICS: readonly Topic[] = ['jobs', 'dead', 'changes'];
const RETRY_MS = 5_000;

const listeners = new Set<() => void>();
export function onFeedEvent(listener: () => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

let last: Partial<ChangeNotification> = {};
const changedAt = new Map<string, number>();
/**
 * Returns the milliseconds since the feed last reported a change in any of `topics`. Changes that arrived before the
 * current view opened count too.
 */
export const msSinceTopicChange = (topics: readonly string[]): number =>
  Math.min(...topics.map((topic) => ageOf(changedAt.get(topic) ?? 0)));

function handleEvent(event: ChangeNotification): void {
  for (const topic of TOPICS) {
    if (event[topic] !== undefined && event[topic] !== last[topic]) changedAt.set(topic, browserTime());
  }
  last = { ...last, ...event };
  for (const listener of listeners) listener();
}

let controller: AbortController | undefined;
let timer: ReturnType<typeof setTimeout> | undefined;

const shouldStream = (): boolean => !document.hidden && isLive() && isSignedIn() && !isDisconnected();

/** Opens or closes the stream to match `shouldStream()`. */
function syncStream(): void {
  if (!shouldStream()) {
    controller?.abort();
    controller = undefined;
  } else if (!controller) {
    clearTimeout(timer);
    controller = new AbortController();
    const current = controller;
    void listen(current.signal)
      .catch(() => undefined) // the next regular request detects an outage
      .then(() => {
        if (controller !== current) return;
        controller = undefined;
        timer = setTimeout(syncStream, RETRY_MS);
      });
  }
}

async function listen(signal: AbortSignal): Promise<void> {
  const { body } = await request('events', { signal });
  if (!body) return;
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let buffer = '';
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const events = (buffer + value).split(/\r?\n\r?\n/);
    buffer = events.pop()!;
    for (const event of events) {
      const data = /^data: ?(.+)$/m.exec(event)?.[1];
      if (data && /^event: ?pulse$/m.test(event)) handleEvent(JSON.parse(data) as ChangeNotification);
    }
  }
}

document.addEventListener('visibilitychange', syncStream);
onLive(syncStream);
onSession(syncStream);
onReconnect(syncStream);
