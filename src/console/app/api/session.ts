/** Tracks the signed-in user, the user's role, and whether the API is reachable. */
import { onClockJump, setClock } from '../state/database_clock.js';
import { token } from '../state/preferences.js';
import { store, useStore } from '../state/observable_value.js';
import { ApiError, getJson, SIGN_IN_PAGE } from './client.js';
import { ROLES, type Me, type Role } from '../../../admin/contract/index.js';

export interface Session {
  /** `signed_out`: the API responded with 401. `forbidden`: it responded with 403. */
  state: 'unknown' | 'signed_in' | 'signed_out' | 'forbidden';
  me?: Me;
  message?: string;
  /**
   * True if the user must sign in on a proxy's page instead of entering a token. Set only in the state `signed_out`.
   */
  page?: boolean;
}

const RETRY_MS = 5_000;
const FORBIDDEN_RETRY_MS = 15_000;

const session = store<Session>({ state: 'unknown' });
/** The last connection error, or undefined while the API is reachable. */
const connectionError = store<ApiError | undefined>(undefined);

export const useSession = (): Session => useStore(session);
export const useConnectionError = (): ApiError | undefined => useStore(connectionError);
export const isDisconnected = (): boolean => connectionError.get() !== undefined;
export const isSignedIn = (): boolean => session.get().state === 'signed_in';
export const onSession = session.subscribe;

/** True if the user has this role or a higher one. */
export const useHasRole = (role: Role): boolean => {
  const { me } = useSession();
  return me !== undefined && ROLES.indexOf(me.role) >= ROLES.indexOf(role);
};

let timer: ReturnType<typeof setTimeout> | undefined;
function scheduleReconnect(ms = RETRY_MS): void {
  timer ??= setTimeout(reconnect, ms);
}
function stopTimer(): void {
  clearTimeout(timer);
  timer = undefined;
}

const reconnectListeners = new Set<() => void>();
/**
 * Registers a listener that is called after each reconnect or sign-in, because the visible data may then be outdated.
 */
export const onReconnect = (listener: () => void): void => void reconnectListeners.add(listener);

/**
 * Clears the connection error. Call it only after a response for which the server queried the database. The routes
 * `/me` and `/events` also respond while the database is unavailable.
 */
export function markConnected(): void {
  // If the user is not signed in yet, keep the reconnect timer running until `GET me` succeeds.
  if (!isDisconnected() || !isSignedIn()) return;
  stopTimer();
  connectionError.set(undefined);
  for (const listener of reconnectListeners) listener();
}

/** Updates the session and connection state after a failed query. */
export function handleQueryError(error: unknown): void {
  if (!(error instanceof ApiError)) return;
  if (error.status === 401) {
    const message = token.get() === '' ? '' : error.message;
    session.set({ state: 'signed_out', message, page: error.code === SIGN_IN_PAGE });
    connectionError.set(undefined);
  } else if (error.status === 403 && isSignedIn())
    void signIn(); // check whether all access was revoked
  else if (error.unavailable) markDisconnected(error);
}

function markDisconnected(error: ApiError): void {
  connectionError.set(error);
  scheduleReconnect();
}

export function reconnect(): void {
  stopTimer();
  if (document.hidden) scheduleReconnect();
  else void signIn();
}

onClockJump(reconnect); // if the browser's clock jumps, fetch the database time again with `GET me`

export async function signIn(): Promise<void> {
  stopTimer();
  try {
    const me = await getJson<Me>('me');
    setClock(me.at);
    // After a sign-in, repeat the queries that failed while the user was signed out.
    if (!isSignedIn()) for (const listener of reconnectListeners) listener();
    session.set({ state: 'signed_in', me });
    if (isDisconnected()) scheduleReconnect();
  } catch (error) {
    if (!(error instanceof ApiError) || error.status === 401) return handleQueryError(error);
    // Treat any other error as a lost connection, which schedules a retry. No view can load until `GET me` succeeds.
    if (error.status !== 403) return markDisconnected(error);
    session.set({ state: 'forbidden', message: error.message });
    connectionError.set(undefined);
    scheduleReconnect(FORBIDDEN_RETRY_MS); // the user may be granted a role at any moment
  }
}

export function signInWithToken(text: string): void {
  if (/[^\x21-\x7E]/.test(text.trim())) {
    return session.set({
      state: 'signed_out',
      message: 'the token contains an invalid character; check that you copied all of it',
    });
  }
  token.set(text.trim());
  void signIn();
}

export function clearToken(): void {
  token.set('');
  session.set({ state: 'unknown' });
  void signIn();
}
