/**
 * Cache of admin API responses. A view shows the cached data immediately, and keeps refetching the data while the view
 * is visible. Refetches are at least a few seconds apart, and they pause while the browser tab is hidden.
 */
import { use, useEffect } from 'react';
import { ageOf, databaseTime, browserTime } from '../state/database_clock.js';
import { isLive, persistedStore } from '../state/preferences.js';
import { store, useStore, type Store } from '../state/observable_value.js';
import { requestJson, ApiError } from './client.js';
import { onFeedEvent, msSinceTopicChange, type Topic } from './change_feed.js';
import { markConnected, isSignedIn, isDisconnected, handleQueryError, onReconnect, onSession } from './session.js';

export interface QueryResult<T> {
  data?: T;
  /** When the data was read, in database time. */
  at: number;
  error?: ApiError;
  loading: boolean;
  /**
   * True if the data was fetched just after the user's own action. A list shows such data immediately. Other updates
   * may be deferred, so that rows do not move under the mouse pointer.
   */
  after_action?: boolean;
}

/**
 * The cached state of one API path. The timestamps use the browser's clock, because the first requests start before the
 * console knows the offset to the database's clock.
 */
interface Entry {
  data?: unknown;
  at: number;
  /**
   * When the last request started. A failed request sets it too, so that refetches are also throttled after a failure.
   */
  requested_at: number;
  error?: ApiError;
  loading: boolean;
  after_action?: boolean;
}

export interface RefetchOptions {
  /** Refetch when the change feed reports a change in one of these topics. */
  topics?: readonly Topic[];
  /** Polling interval, which applies even if no change is reported. Default: 30 s. */
  every_ms?: number;
}

const MIN_REFETCH_MS = 3_000;
const MAX_ENTRIES = 60;

const EMPTY_ENTRY: Entry = { at: 0, requested_at: 0, loading: false };
const EMPTY_STORE = store(EMPTY_ENTRY);
const entries = new Map<string, Store<Entry>>();
/** Number of mounted components that use each path. */
const subscriberCounts = new Map<string, number>();

function entryOf(path: string): Store<Entry> {
  const entry = entries.get(path) ?? store<Entry>(EMPTY_ENTRY);
  entries.delete(path); // re-insert, so that the most recently used entry is last
  entries.set(path, entry);
  const old = [...entries.keys()].find((key) => !subscriberCounts.has(key));
  if (entries.size > MAX_ENTRIES && old !== undefined && old !== path) entries.delete(old);
  return entry;
}

/** The oldest data on screen that could not be refreshed, if there is any. */
const stale = store<Entry | undefined>(undefined);
export function useStale(): Entry | undefined {
  const entry = useStore(stale);
  return entry && { ...entry, at: databaseTime(entry.at) };
}
function updateStale(): void {
  const shown = [...entries].filter(([path]) => subscriberCounts.has(path)).map(([, entry]) => entry.get());
  // The error code `not_found` means that the item no longer exists, so the refetch itself worked. A 404 from a proxy
  // has a different code and counts as a failed refetch.
  const old = shown.filter(({ data, error }) => data !== undefined && error && error.code !== 'not_found');
  stale.set(old.sort((a, b) => a.at - b.at)[0]);
}

/** Requests in progress, by path. */
const inFlight = new Map<string, Promise<void>>();

function load(path: string): Promise<void> {
  const pending = inFlight.get(path) ?? fetchEntry(path).finally(() => inFlight.delete(path));
  inFlight.set(path, pending);
  return pending;
}

async function fetchEntry(path: string): Promise<void> {
  // Continue asynchronously. This function may be called during a render, when React forbids updating other components.
  await Promise.resolve();
  const entry = entryOf(path);
  const requested_at = browserTime();
  const after_action = sinceChange() < AFTER_ACTION_MS;
  entry.set({ ...entry.get(), requested_at, loading: true });
  try {
    // Bypass the server's cache after a user action, so that the user sees the action's effect. Also bypass the cache
    // while the console is disconnected: only an uncached response proves that the database is available again.
    const max_age_s = isDisconnected() || sinceChange() < MAX_CACHE_AGE_S * 1_000 ? 0 : MAX_CACHE_AGE_S;
    const { data, age_ms } = await requestJson(path, { max_age_s });
    const read = { data, at: requested_at - age_ms };
    const last = entry.get();
    // Requests can reach different pods, and each pod has its own response cache. So this response may be older than
    // the previous one. Keep the newer data.
    const newest = age_ms > 0 && last.data !== undefined && ageOf(last.at) < ageOf(read.at) ? last : read;
    entry.set({ data: newest.data, at: newest.at, requested_at, loading: false, after_action });
    updateStale();
    if (age_ms === 0) markConnected();
  } catch (error) {
    const apiError = error instanceof ApiError ? error : new ApiError(0, 'failed', String(error));
    entry.set({ ...entry.get(), loading: false, error: apiError });
    updateStale();
    handleQueryError(apiError);
  }
}

/** Starts loading a path before any view needs it, without waiting for sign-in. */
export const prefetch = (path: string): void => void load(path);

/** Returns the cached data, or waits for the response if nothing is cached yet. */
export async function getOrFetch<T>(path: string): Promise<T | undefined> {
  if (entryOf(path).get().data === undefined) await load(path);
  return entryOf(path).get().data as T | undefined;
}

/**
 * Refetches the cache entries on screen, but skips those that were requested recently.
 *
 * Skipping them prevents an endless loop if one endpoint always fails while the others succeed. The failure marks the
 * API as disconnected. The next success marks the API as connected, which calls this function again.
 */
function refetchVisible(): void {
  for (const path of subscriberCounts.keys())
    if (ageOf(entryOf(path).get().requested_at) > MIN_REFETCH_MS) void load(path);
}
onReconnect(() => {
  for (const entry of entries.values()) {
    const { data, error } = entry.get();
    if (error && data === undefined) entry.set({ ...EMPTY_ENTRY, requested_at: entry.get().requested_at });
  }
  refetchVisible();
});

// While the console is disconnected, session.ts polls `GET me`. That route does not use the database. So after each
// successful poll, refetch the visible data to find out whether the database is available again.
onSession(() => {
  if (isSignedIn() && isDisconnected()) refetchVisible();
});

/**
 * Maximum accepted age of a response from the server's cache. After a user action, the console bypasses that cache for
 * the same length of time.
 */
const MAX_CACHE_AGE_S = 15;
/**
 * For this long after a user action, lists update immediately. At other times, a list under the mouse pointer defers
 * any update that would move rows.
 */
const AFTER_ACTION_MS = 6_000;
/** Time of the user's last action. Stored in localStorage so that it reaches other tabs and survives a reload. */
let changedAt = persistedStore('localStorage', 'changed_at');
addEventListener('storage', () => (changedAt = persistedStore('localStorage', 'changed_at')));
const sinceChange = (): number => ageOf(Number(changedAt.get()));

/** Refetches all visible data after a user action. A request already in progress is repeated when it finishes. */
export function refetchAfterAction(): void {
  changedAt.set(String(browserTime()));
  for (const path of subscriberCounts.keys()) void Promise.resolve(inFlight.get(path)).then(() => load(path));
}

export function useQuery<T>(
  path: string | undefined,
  { topics = [], every_ms = 30_000 }: RefetchOptions = {},
): QueryResult<T> {
  const source = path === undefined ? EMPTY_STORE : (entries.get(path) ?? entryOf(path));
  const entry = useStore(source);
  const topicList = topics.join();

  useEffect(() => {
    if (path === undefined) return undefined;
    subscriberCounts.set(path, (subscriberCounts.get(path) ?? 0) + 1);
    if (ageOf(source.get().requested_at) > MIN_REFETCH_MS || source.get().error) void load(path);
    const refetchIfDue = (): void => {
      const { at, requested_at, error } = source.get();
      const age = ageOf(requested_at);
      if (document.hidden || !isLive() || !isSignedIn() || age < MIN_REFETCH_MS) return;
      // Refetch if a change was reported after the data was read. Use the age of the data, not of the request: a
      // response from the server's cache may be older than the last change.
      if (msSinceTopicChange(topicList.split(',')) < ageOf(error ? requested_at : at) || age >= every_ms)
        void load(path);
    };
    const timer = setInterval(refetchIfDue, 1_000);
    const unsubscribe = onFeedEvent(refetchIfDue);
    return () => {
      clearInterval(timer);
      unsubscribe();
      const remaining = subscriberCounts.get(path)! - 1;
      if (remaining > 0) subscriberCounts.set(path, remaining);
      else {
        subscriberCounts.delete(path);
        updateStale();
      }
    };
  }, [path, source, every_ms, topicList]);

  return { ...entry, at: databaseTime(entry.at), data: entry.data as T | undefined };
}

/** A promise marked as fulfilled, so that React's `use` does not suspend on it. */
const FULFILLED = Object.assign(Promise.resolve(), { status: 'fulfilled', value: undefined });

/** Like `useQuery`, but suspends until the first response. The previous view stays visible in the meantime. */
export function useSuspenseQuery<T>(path: string, following?: RefetchOptions): QueryResult<T> {
  const { data, error } = entryOf(path).get();
  // Call `use` even if the data is cached. After a component has suspended, React expects the next render to call `use`
  // again before the other hooks.
  use(data === undefined && !error ? load(path) : FULFILLED);
  return useQuery<T>(path, following);
}
