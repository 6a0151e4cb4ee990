/** Sidelane's error classes, and helpers that turn any thrown value into a string that is safe to log. */

/** Base class of the errors that Sidelane throws. Identify an error by its `code`, because messages can change. */
export class SidelaneError extends Error {
  constructor(
    /** Stable, machine-readable identifier, such as `unknown_target` or `invalid_payload`. */
    readonly code: string,
    message: string,
    /** Path of the invalid value, such as `items[2].version`. */
    readonly field?: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
    this.name = new.target.name;
  }
}

/** An argument is invalid, and `field` names it. Nothing was written. */
export class InvalidInputError extends SidelaneError {}

/** The engine cannot start with this database or these options. The message says what to change. */
export class BootError extends SidelaneError {}

/** Code tried to use a transaction that had already committed or aborted. The usual cause is a missing `await`. */
export class TransactionEndedError extends SidelaneError {
  constructor(
    message = 'The transaction of this call has ended: await all work inside the transaction, or pass `tx: null` to write outside of it. A timer, socket or client that is first used inside a transaction keeps its async context: open it within outsideTransaction().',
  ) {
    super('transaction_ended', message, 'tx');
  }
}

/**
 * The running handler no longer owns its job: the lease expired, an admin changed the job, or the job is already
 * finished.
 */
export class ClaimLostError extends SidelaneError {
  constructor(message: string) {
    super('claim_lost', message);
  }
}

/**
 * A database command timed out. It may have been applied, or may still be applied. Inside a transaction, let this error
 * propagate so that the transaction aborts. If you catch it and commit, the command's write may be missing.
 */
export class NoAnswerError extends SidelaneError {
  constructor(what: string, ms: number) {
    super('no_answer', `${what}: timed out after ${ms} ms without a reply from the database`);
  }
}

/** A write timed out because another transaction has locked the document. That document was not changed. */
export class RowLockedError extends SidelaneError {
  constructor(what: string, options?: ErrorOptions) {
    super('row_locked', `${what}: locked by another transaction, try again later`, undefined, options);
  }
}

export const isLocked = (error: unknown): boolean => error instanceof RowLockedError;

/** A majority of the replica set did not acknowledge a write in time. The write may or may not take effect. */
export class UnacknowledgedWriteError extends SidelaneError {
  constructor(options: ErrorOptions) {
    super('write_unacknowledged', 'the majority did not acknowledge a write in time', undefined, options);
  }
}

/** The client lost its connection to the primary during a transaction, which then failed. Nothing was committed. */
export class TransactionInterruptedError extends SidelaneError {
  constructor(options: ErrorOptions) {
    super('transaction_interrupted', 'the primary became unavailable during the transaction', undefined, options);
  }
}

/**
 * MongoDB aborted the transaction for exceeding a limit. `code` is `transaction_too_long` or `transaction_too_large`.
 */
export class TransactionLimitError extends SidelaneError {}

/** The commit timed out or lost its connection, and may have been applied. Check your data before you retry. */
export class CommitUnknownError extends SidelaneError {
  constructor(message: string, options?: ErrorOptions) {
    super('commit_unknown', message, undefined, options);
  }
}

/** Reads a field of any thrown value. Returns `undefined` if a getter or proxy throws. */
export function fieldOf(error: unknown, field: string): unknown {
  try {
    return (error as Record<string, unknown> | null | undefined)?.[field];
  } catch {
    return undefined;
  }
}

const MAX_CHARS = 2_000;
/** Length limit for each message in an error's chain of causes, so that one long message leaves room for the rest. */
const MAX_CHARS_PER_CAUSE = 400;
const MAX_CAUSES = 5;
const NO_TEXT = 'an error that has no text';

/**
 * Formats any thrown value as text, and masks credentials in URLs. The text includes the error's causes, because a
 * message such as "fetch failed" is useless alone.
 *
 * Never throws, even if the error's `message` is not a string. An exception here could stop the caller from storing the
 * outcome of a failed job.
 */
export function errorText(error: unknown): string {
  const texts = [maskCredentials(readMessage(error))];
  let current = error;
  for (let depth = 0; depth < MAX_CAUSES; depth++) {
    current = fieldOf(current, 'cause') ?? fieldOf(fieldOf(current, 'errors'), '0'); // `errors` is the list in an AggregateError.
    if (isEmpty(current)) break;
    const text = maskCredentials(readMessage(current));
    if (!texts.some((known) => known.includes(text))) texts.push(text);
  }
  const maxChars = texts.length > 1 ? MAX_CHARS_PER_CAUSE : MAX_CHARS;
  return texts.map((text) => truncateText(text, maxChars)).join('; caused by: ');
}

/** Returns the stack frames of the error, without the leading lines that repeat the message. */
export function stackOf(error: unknown): string | undefined {
  const stack = fieldOf(error, 'stack');
  if (typeof stack !== 'string') return undefined;
  const frames = stack.slice(0, 10 * MAX_CHARS).match(/^ +at .+$/gm);
  return frames ? truncateText(frames.map((frame) => frame.trim()).join('\n'), MAX_CHARS) : undefined;
}

/** Truncates `text` to `chars` characters. The result never contains half of a surrogate pair. */
export function truncateText(text: string, chars: number): string {
  return (text.length <= chars ? text : `${text.slice(0, chars - 1)}…`).toWellFormed();
}

const isEmpty = (value: unknown): boolean => value === undefined || value === null || value === '';

function readMessage(error: unknown): string {
  try {
    const message = (error as { message?: unknown } | null | undefined)?.message;
    if (!isEmpty(message)) return stringify(message);
    if (!(error instanceof Error)) return stringify(error);
    return isEmpty(error.name) ? NO_TEXT : stringify(error.name);
  } catch {
    return NO_TEXT;
  }
}

function stringify(value: unknown): string {
  let text = '';
  try {
    text = String(value);
  } catch {
    // The value has no prototype, or its `toString` throws.
  }
  if (text.includes('[object ')) text = '';
  if (text === '' && typeof value === 'object') text = serializeFirstFields(value);
  return text === '' || text === '{}' ? NO_TEXT : text;
}

const MAX_FIELDS = 20;
const SECRET = /pass|secret|token|auth|cookie|credential|api.?key/i;

/**
 * Serializes the first `MAX_FIELDS` fields of a thrown object, and masks secrets. The limit is needed because the
 * object may be as large as a whole HTTP response.
 */
function serializeFirstFields(value: unknown): string {
  const seen = new Set<unknown>();
  let remaining = MAX_FIELDS;
  const json = JSON.stringify(value, (name, inner: unknown) => {
    if (remaining-- < 0 || seen.has(inner)) return undefined;
    if (SECRET.test(name)) return '***';
    if (typeof inner === 'object' && inner !== null) seen.add(inner);
    return typeof inner === 'bigint' ? String(inner) : inner;
  }) as string | undefined; // a custom `toJSON` can return undefined
  return json ?? '';
}

/**
 * Masks the user name and password in each URL. A password can contain "@" and "/", so the mask extends to the URL's
 * last "@".
 *
 * Error messages are later truncated to `MAX_CHARS`. This function reads past that limit. Otherwise a URL could be cut
 * off before its "@", and its password would stay visible.
 */
function maskCredentials(text: string): string {
  return text.slice(0, 2 * MAX_CHARS).replace(/\S+/g, (word) => {
    const from = word.indexOf('://');
    const to = word.lastIndexOf('@');
    return from < 0 || to < from ? word : `${word.slice(0, from)}://***${word.slice(to)}`;
  });
}
