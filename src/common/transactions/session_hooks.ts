/**
 * After-commit hooks for a session that somebody else commits (`connection.transaction()`, a manual
 * `startTransaction()`).
 *
 * The driver does not tell whether a commit succeeded: a session counts as committed even when `commitTransaction`
 * threw. So this file wraps the three methods of the session that begin and end an attempt: hooks run after a
 * `commitTransaction` that resolved, and are dropped when the attempt is aborted or a new one begins.
 */
import type { ClientSession } from 'mongoose';

export type CommitHook = () => void | Promise<void>;

const observed = new WeakMap<ClientSession, { hooks: CommitHook[] }>();

export function afterCommitOf(
  session: ClientSession,
  hook: CommitHook,
  run: (hooks: CommitHook[]) => Promise<void>,
): void {
  let state = observed.get(session);
  if (!state) {
    state = { hooks: [] };
    observed.set(session, state);
    overlay(session, state, run);
  }
  state.hooks.push(hook);
}

export function hookIsPendingOf(session: ClientSession, hook: CommitHook): boolean {
  return observed.get(session)?.hooks.includes(hook) ?? false;
}

/**
 * An object that stands for the session's current transaction attempt; undefined outside of a transaction. The driver
 * makes a new `transaction` for each attempt, but its types do not say so: without it we return the session.
 */
export function attemptOf(session: ClientSession): object | undefined {
  return session.inTransaction() ? ((session as { transaction?: object }).transaction ?? session) : undefined;
}

function overlay(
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
    await commit(...args); // when this throws, the hooks stay: the driver may commit again
    const hooks = state.hooks;
    state.hooks = [];
    await run(hooks);
  };
}
