/** The errors that callers can meet. Each has a stable `code`; an error about bad input also names the `field`. */

export class SidelaneError extends Error {
  constructor(
    /** Stable, for programs: `unknown_target`, `invalid_payload`, … */
    readonly code: string,
    message: string,
    /** Path of the value at fault, e.g. `items[2].options.version`. */
    readonly field?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** A value the caller passed cannot be used. Nothing was written. */
export class InvalidInputError extends SidelaneError {}

/** The engine cannot start on this database or with these options; says what to change. */
export class BootError extends SidelaneError {}

/** Work that nobody awaited tried to write after its transaction had ended: the commit would lack its write. */
export class TransactionEndedError extends SidelaneError {
  constructor(
    message = 'The transaction of this call has ended: await all work inside of it, or pass `tx: null` to write outside of it on purpose. A timer, socket or client that was first used inside of it keeps its context: open it within outsideTransaction().',
  ) {
    super('transaction_ended', message, 'tx');
  }
}

/** The row no longer belongs to this run: its lease ran out, an admin changed it, or it was finished already. */
export class ClaimLostError extends SidelaneError {
  constructor(message: string) {
    super('claim_lost', message);
  }
}

/**
 * The database did not answer in time: the command may have been carried out, or may still be. Inside a transaction let
 * this error pass, so that the transaction aborts: if you catch it and commit, the command's write may be missing.
 */
export class NoAnswerError extends SidelaneError {
  constructor(what: string, ms: number) {
    super('no_answer', `${what}: no answer of the database within ${ms} ms`);
  }
}

/** Another transaction holds what is to be written, and did not end in time. Nothing was written. */
export class RowLockedError extends SidelaneError {
  constructor(what: string, options?: ErrorOptions) {
    super('row_locked', `${what}: locked by another transaction, try again later`, undefined, options);
  }
}

export const isLocked = (error: unknown): boolean => error instanceof RowLockedError;

/** The majority did not acknowledge a write in time. The write may or may not take effect. */
export class UnacknowledgedWriteError extends SidelaneError {
  constructor(options: ErrorOptions) {
    super('write_unacknowledged', 'the majority did not acknowledge a write in time', undefined, options);
  }
}

/** A transaction failed while the client lost its primary. Nothing was committed. */
export class TransactionInterruptedError extends SidelaneError {
  constructor(options: ErrorOptions) {
    super('transaction_interrupted', 'the primary became unavailable during the transaction', undefined, options);
  }
}

/** The transaction met a limit of the database and was aborted: `transaction_too_long`, `transaction_too_large`. */
export class TransactionLimitError extends SidelaneError {}

/** The connection broke, or no answer came, while a transaction committed: nobody knows whether it did. */
export class CommitUnknownError extends SidelaneError {
  constructor(message: string, options?: ErrorOptions) {
    super('commit_unknown', message, undefined, options);
  }
}

/** A field of anything thrown, which may be an object that throws when it is read. */
export function fieldOf(error: unknown, field: string): unknown {
  try {
    return (error as Record<string, unknown> | null | undefined)?.[field];
  } catch {
    return undefined;
  }
}

const MOST_CHARS = 2_000;
/** Where an error has causes: its own text, however long, must not hide theirs. */
const MOST_CHARS_EACH = 400;
const MOST_CAUSES = 5;
const NO_TEXT = 'an error that has no text';

/**
 * The text of anything that a user's code may throw, and those of its causes: "fetch failed" says nothing without them.
 * URLs lose their user and password. Never throws itself, whatever an Error's `message` is (somebody may have assigned
 * a response body to it): the run that failed must still get its outcome.
 */
export function errorText(error: unknown): string {
  const texts = [withoutLogins(ownText(error))];
  let at = error;
  for (let depth = 0; depth < MOST_CAUSES; depth++) {
    at = fieldOf(at, 'cause') ?? fieldOf(fieldOf(at, 'errors'), '0'); // of an AggregateError its first one
    if (isEmpty(at)) break;
    const text = withoutLogins(ownText(at));
    if (!texts.some((known) => known.includes(text))) texts.push(text);
  }
  const most = texts.length > 1 ? MOST_CHARS_EACH : MOST_CHARS;
  return texts.map((text) => cutText(text, most)).join('; caused by: ');
}

/** Where the error was thrown. Leaves out the first lines of the stack, which repeat the message. */
export function stackOf(error: unknown): string | undefined {
  const stack = fieldOf(error, 'stack');
  if (typeof stack !== 'string') return undefined;
  const places = stack.slice(0, 10 * MOST_CHARS).match(/^ +at .+$/gm);
  return places ? cutText(places.map((place) => place.trim()).join('\n'), MOST_CHARS) : undefined;
}

/** Leaves no half of a character at its end. */
export function cutText(text: string, chars: number): string {
  return (text.length <= chars ? text : `${text.slice(0, chars - 1)}…`).toWellFormed();
}

const isEmpty = (value: unknown): boolean => value === undefined || value === null || value === '';

function ownText(error: unknown): string {
  try {
    const message = (error as { message?: unknown } | null | undefined)?.message;
    if (!isEmpty(message)) return wordsOf(message);
    if (!(error instanceof Error)) return wordsOf(error);
    return isEmpty(error.name) ? NO_TEXT : wordsOf(error.name);
  } catch {
    return NO_TEXT;
  }
}

function wordsOf(value: unknown): string {
  let words = '';
  try {
    words = String(value);
  } catch {
    // no prototype, or a `toString` that throws
  }
  if (words.includes('[object ')) words = '';
  if (words === '' && typeof value === 'object') words = fieldsOf(value);
  return words === '' || words === '{}' ? NO_TEXT : words;
}

const MOST_FIELDS = 20;
const SECRET = /pass|secret|token|auth|cookie|credential|api.?key/i;

/** An object as JSON, but only its first fields: somebody may have thrown a whole response. */
function fieldsOf(value: unknown): string {
  const seen = new Set<unknown>();
  let left = MOST_FIELDS;
  const json = JSON.stringify(value, (name, inner: unknown) => {
    if (left-- < 0 || seen.has(inner)) return undefined;
    if (SECRET.test(name)) return '***';
    if (typeof inner === 'object' && inner !== null) seen.add(inner);
    return typeof inner === 'bigint' ? String(inner) : inner;
  }) as string | undefined; // undefined: its own `toJSON` said so
  return json ?? '';
}

/**
 * Masks up to the last "@" before a blank, because a password may itself hold "@" and "/". Looks beyond what is shown:
 * a URL that is cut off has its password before the cut.
 */
function withoutLogins(text: string): string {
  return text.slice(0, 2 * MOST_CHARS).replace(/\S+/g, (word) => {
    const from = word.indexOf('://');
    const to = word.lastIndexOf('@');
    return from < 0 || to < from ? word : `${word.slice(0, from)}://***${word.slice(to)}`;
  });
}
