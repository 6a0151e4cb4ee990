/**
 * After-commit hooks for a session that the application commits itself (`connection.transaction()` or
 * `startTransaction()`).
 *
 * The session's state does not show whether a commit succeeded: it is "committed" even if `commitTransaction` threw. So
 * this file wraps the session's start, commit and abort methods. Hooks run after `commitTransaction` resolves. They are
 * dropped when the attempt aborts or a new attempt starts.
 */
import type { ClientSession } from 'mongoose';

export type CommitHook = () => void | Promise<void>;

const observed = new WeakMap<ClientSession, { hooks: CommitHook[] }>();

export function addSessionHook(
  session: ClientSession,
  hook: CommitHook,
  run: (hooks: CommitHook[]) => Promise<void>,
): void {
  let state = observed.get(session);
  if (!state) {
    state = { hooks: [] };
    observed.set(session, state);
    wrapSession(session, state, run);
  }
  state.hooks.push(hook);
}

export function isSessionHookPending(session: ClientSession, hook: CommitHook): boolean {
  return observed.get(session)?.hooks.includes(hook) ?? false;
}

/**
 * Returns an object that identifies the session's current transaction attempt, or `undefined` outside a transaction.
 * The driver creates a new `session.transaction` object for each attempt. That field is not public API, so the session
 * itself is returned if the field is missing.
 */
export function attemptOf(session: ClientSession): object | undefined {
  return session.inTransaction() ? ((session as { transaction?: object }).transaction ?? session) : undefined;
}

function wrapSession(
  session: ClientSession,
  state: { hooks: CommitHook[] },
  run: (hooks: CommitHook[]) => Promise<void>,
): void {
  const start = session.startTransaction.bind(session);
  const commit = session.commitTransaction.bind(session);
  const abort = session.abortTransaction.bind(session);
  session.startTransaction = (...args) => {
    state.hooks = [];
    start(...args);
  };
  session.abortTransaction = (...args) => {
    state.hooks = [];
    return abort(...args);
  };
  session.commitTransaction = async (...args) => {
    await commit(...args); // if this throws, keep the hooks, because the driver may retry the commit
    const hooks = state.hooks;
    state.hooks = [];
    await run(hooks);
  };
}
