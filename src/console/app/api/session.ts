/** Who looks, what this person may do, and whether anybody answers. */
import { onClockSet, setClock } from '../state/clock.js';
import { token } from '../state/preferences.js';
import { store, useStore } from '../state/store.js';
import { ApiError, read, SIGN_IN_PAGE } from './client.js';
import { ROLES, type Me, type Role } from '../../../admin/contract/index.js';

export interface Session {
  /** `asked`: the guard wants to know who this is; `forbidden`: it knows, and says no. */
  state: 'unknown' | 'known' | 'asked' | 'forbidden';
  me?: Me;
  message?: string;
  /** Of `asked`: on a page of its own, not by a token. */
  page?: boolean;
}

const RETRY_MS = 5_000;
const FORBIDDEN_MS = 15_000;

const session = store<Session>({ state: 'unknown' });
/** What was said last instead of an answer, if anything. */
const lost = store<ApiError | undefined>(undefined);

export const useSession = (): Session => useStore(session);
export const useLost = (): ApiError | undefined => useStore(lost);
export const isLost = (): boolean => lost.get() !== undefined;
export const isKnown = (): boolean => session.get().state === 'known';
export const onSession = session.subscribe;

/** False while nobody answers: what cannot be done now is switched off. */
export const useMay = (role: Role): boolean => {
  const { me } = useSession();
  return me !== undefined && ROLES.indexOf(me.role) >= ROLES.indexOf(role);
};

let timer: ReturnType<typeof setTimeout> | undefined;
function askLater(ms = RETRY_MS): void {
  timer ??= setTimeout(askAgain, ms);
}
function stopTimer(): void {
  clearTimeout(timer);
  timer = undefined;
}

const returned = new Set<() => void>();
/** Called when somebody answers again: what is shown is old by then. */
export const onReturn = (listener: () => void): void => void returned.add(listener);

/** For answers out of the database: `me` and the stream of events need none. */
export function heard(): void {
  if (!isLost() || !isKnown()) return; // until `me` has its answer it is asked for again
  stopTimer();
  lost.set(undefined);
  for (const listener of returned) listener();
}

/** Every answer that is none comes by here. */
export function missed(error: unknown): void {
  if (!(error instanceof ApiError)) return;
  if (error.status === 401) {
    const message = token.get() === '' ? '' : error.message;
    session.set({ state: 'asked', message, page: error.code === SIGN_IN_PAGE });
    lost.set(undefined);
  } else if (error.status === 403 && isKnown())
    void signIn(); // no longer at all, or not this?
  else if (error.away) lose(error);
}

function lose(error: ApiError): void {
  lost.set(error);
  askLater();
}

export function askAgain(): void {
  stopTimer();
  if (document.hidden) askLater();
  else void signIn();
}

onClockSet(askAgain); // `me` tells the database's time

export async function signIn(): Promise<void> {
  stopTimer();
  try {
    const me = await read<Me>('me');
    setClock(me.at);
    if (!isKnown()) for (const listener of returned) listener(); // what was refused is asked for again
    session.set({ state: 'known', me });
    if (isLost()) askLater();
  } catch (error) {
    if (!(error instanceof ApiError) || error.status === 401) return missed(error);
    if (error.status !== 403) return lose(error); // without this answer nothing else is asked for
    session.set({ state: 'forbidden', message: error.message });
    lost.set(undefined);
    askLater(FORBIDDEN_MS); // somebody may be giving a role right now
  }
}

export function useToken(text: string): void {
  if (/[^\x21-\x7E]/.test(text.trim())) {
    return session.set({ state: 'asked', message: 'it has a character that no token has; was it cut off?' });
  }
  token.set(text.trim());
  void signIn();
}

export function forgetToken(): void {
  token.set('');
  session.set({ state: 'unknown' });
  void signIn();
}
