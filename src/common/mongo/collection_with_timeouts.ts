/**
 * Wraps a driver collection so that every command has a timeout (command_timeout.ts) and is causally consistent
 * (causal_consistency.ts). Read a cursor with `toArray` or `next`: iterating over it has no timeout.
 */
import type { ClientSession, mongo } from 'mongoose';
import type { CausalClock } from './causal_consistency.js';
import type { Command, CommandRunner } from './command_timeout.js';
import { retryRead } from './read_retry.js';
import { isDuplicateKey } from './driver_errors.js';

export interface CommandContext {
  readonly client: mongo.MongoClient;
  readonly runner: CommandRunner;
  readonly clock: CausalClock;
  /** Whether each read is retried after a short timeout (read_retry.ts). If so, cursors support only `toArray`. */
  retriesReads?(): boolean;
}

/** Driver methods that run without a timeout. An index build can be slow, and only startup waits for it. */
const WITHOUT_TIMEOUT: ReadonlySet<PropertyKey> = new Set(['createIndex', 'createIndexes']);

/** For each driver method: the kind of operation, and the index of its options argument. */
const METHODS = new Map<PropertyKey, readonly [kind: 'read' | 'write' | 'insert', optionsAt: number]>([
  ['aggregate', ['read', 1]],
  ['countDocuments', ['read', 1]],
  ['distinct', ['read', 2]],
  ['find', ['read', 1]],
  ['findOne', ['read', 1]],
  ['bulkWrite', ['write', 1]],
  ['deleteMany', ['write', 1]],
  ['deleteOne', ['write', 1]],
  ['findOneAndDelete', ['write', 1]],
  ['findOneAndUpdate', ['write', 2]],
  ['updateMany', ['write', 2]],
  ['updateOne', ['write', 2]],
  ['insertMany', ['insert', 1]],
  ['insertOne', ['insert', 1]],
]);

type Call = (args: unknown[]) => unknown;

export function engineCollection<Doc extends mongo.Document>(
  collection: mongo.Collection<Doc>,
  context: CommandContext,
): mongo.Collection<Doc> {
  const { runner } = context;
  return intercept(collection, (method, args, call) => {
    if (WITHOUT_TIMEOUT.has(method)) return call(args);
    const name = `${collection.collectionName}.${String(method)}`;
    const known = METHODS.get(method);
    if (!known) return withTimeout(runner, { name }, call(args));
    const [kind, optionsAt] = known;
    const options = args[optionsAt] as { session?: ClientSession } | undefined;
    const abort = new AbortController();
    const send = (session: ClientSession, extraOptions?: object): unknown => {
      args[optionsAt] = { ...options, ...extraOptions, session, signal: abort.signal };
      return call(args);
    };
    const session = options?.session;
    let result: unknown;
    if (session) result = send(session);
    else if (kind === 'read' && context.retriesReads?.()) result = readWithRetry(context, method, send);
    else result = inCausalSession(context, kind === 'read', send);
    return withTimeout(runner, { name, abort, session, leaveToDriver: kind === 'insert' && !session }, result);
  });
}

function readWithRetry(
  context: CommandContext,
  method: PropertyKey,
  send: (session: ClientSession, extraOptions?: object) => unknown,
): unknown {
  // Copy the causal clock, so that its time stays the same for all attempts of this read. Each attempt waits until a
  // majority has replicated all writes up to that time. If the time kept advancing, lagging members might never catch
  // up.
  const frozenContext = { ...context, clock: context.clock.copy() };
  const read = (): Promise<unknown> =>
    retryRead(async (timeout) => {
      const result = inCausalSession(frozenContext, true, (session) => send(session, timeout));
      return isCursor(result) ? result.toArray() : result;
    });
  return method === 'find' || method === 'aggregate' ? { toArray: read } : read();
}

function inCausalSession(
  { client, clock }: CommandContext,
  isRead: boolean,
  send: (session: ClientSession) => unknown,
): unknown {
  const session = client.startSession({ causalConsistency: true });
  if (isRead) clock.beforeRead(session);
  else clock.beforeWrite(session);
  // Advance the causal clock only after an acknowledged write, and never after a read. Later reads wait until their
  // shard has reached the clock's time, and an idle shard needs a no-op write to reach it.
  const end = (acknowledged: boolean): void => {
    if (acknowledged) clock.observe(session);
    void session.endSession().catch(() => undefined);
  };
  const result = send(session);
  if (isCursor(result)) return result.once('close', () => end(false));
  // Treat a duplicate key error like an acknowledged write. The server reports this error only after a majority has
  // replicated the existing document.
  void (result as Promise<unknown>).then(
    () => end(!isRead),
    (error: unknown) => end(isDuplicateKey(error)),
  );
  return result;
}

/** Applies the timeout to a promise, or to every method of a cursor. */
function withTimeout(runner: CommandRunner, command: Command, result: unknown): unknown {
  if (result instanceof Promise) return runner.wait(command, result);
  if (!isCursor(result)) return result;
  return intercept(result, (method, args, call) => {
    const value = call(args);
    return value instanceof Promise
      ? runner.wait({ ...command, name: `${command.name}.${String(method)}` }, value)
      : value;
  });
}

function intercept<T extends object>(
  object: T,
  around: (method: PropertyKey, args: unknown[], call: Call) => unknown,
): T {
  const proxy: T = new Proxy(object, {
    get(target, key) {
      const value: unknown = Reflect.get(target, key, target);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]): unknown => {
        const result = around(key, args, (given) => value.apply(target, given));
        return result === target ? proxy : result; // `sort`, `limit` and the like return the cursor
      };
    },
  });
  return proxy;
}

function isCursor(value: unknown): value is mongo.AbstractCursor {
  return typeof value === 'object' && value !== null && 'toArray' in value;
}
