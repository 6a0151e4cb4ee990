/**
 * Decides what a failed send means for its records, by how far it had come and what the broker answered. Pure.
 *
 * The client's error alone proves nothing: its "retries exceeded" extends its non-retriable class, and when it
 * reconnects or asks for metadata after a failure, it reports what went wrong with that instead.
 */

/**
 * `connect`: the client was not connected yet. `send`: nothing was written to a socket. `written`: records left this
 * process and no broker has answered. `answered`: a broker has.
 */
export type KafkaPhase = 'connect' | 'send' | 'written' | 'answered';

export type KafkaFailureClass = 'answered' | 'not_sent' | 'unknown' | 'timed_out' | 'invalid';

/** What is known of a send besides the client's error. */
export interface KafkaSendFacts {
  /** The error code that the broker answered to exactly these records. */
  readonly code?: number | undefined;
  /** The broker had appended them before it met the error. */
  readonly appended?: boolean;
  /** One call carried several partitions. Only at-least-once targets do that: a wrong guess costs a resend at most. */
  readonly spread?: boolean;
}

/** A send that did not succeed, with how far it had come; the client's error is the `cause`. */
export class KafkaSendFailure extends Error {
  constructor(
    readonly phase: KafkaPhase,
    override readonly cause: unknown,
    readonly facts: KafkaSendFacts = {},
  ) {
    super(cause instanceof Error ? cause.message : String(cause), { cause });
    this.name = 'KafkaSendFailure';
  }
}

/** Our own deadline ran out. The client may still be at work, and may send the records later. */
export class KafkaDeadlineExceeded extends Error {
  constructor(what: string, ms: number) {
    super(`${what}: no answer within ${ms} ms`);
    this.name = 'KafkaDeadlineExceeded';
  }
}

/** The host's function gave no token to log in with. */
export class KafkaLoginFailed extends Error {
  constructor(cause: unknown) {
    super(`no token to log in to Kafka with: ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
    this.name = 'KafkaLoginFailed';
  }
}

/** A send resolved without an answer for some records: the client silently skips a partition that it does not know. */
export class KafkaNotCovered extends Error {
  constructor(where: string) {
    super(`Kafka answered without a word on ${where}`);
    this.name = 'KafkaNotCovered';
  }
}

/** The broker's own words for it, "This server does not host this topic-partition", say neither which topic nor what to do. */
export class KafkaTopicMissing extends Error {
  constructor(topic: string, broker: string, cause: unknown) {
    super(
      `topic ${topic} does not exist, and the engine creates none: kafka-topics.sh --bootstrap-server ${broker} --create --topic ${topic}`,
      { cause },
    );
    this.name = 'KafkaTopicMissing';
  }
}

/** Asked for the partitions of a topic, the broker said that there is none of this name. */
export function isTopicMissing(error: unknown): boolean {
  return chainOf(error).some(({ type }) => type === 'UNKNOWN_TOPIC_OR_PARTITION');
}

/** UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER, NOT_ENOUGH_REPLICAS: not appended, unless the answer names an offset. */
const NOT_WRITTEN = new Set<unknown>([3, 6, 19]);
/** REQUEST_TIMED_OUT, NETWORK_EXCEPTION. */
const TIMED_OUT = new Set<unknown>([7, 13]);
/** CORRUPT_MESSAGE: the broker refuses this record. Kafka calls it retriable, but a pause would hold up all others. */
const REFUSED = new Set<unknown>([2]);
/** UNSUPPORTED_SASL_MECHANISM, SASL_AUTHENTICATION_FAILED. */
const LOGIN_REFUSED = new Set<unknown>([33, 58]);
const ILLEGAL_SASL_STATE = 34;
const NETWORK_CODES = /^(ECONN|ENOTFOUND|EAI_|EHOST|ENET|ETIMEDOUT|EPIPE)/;

interface ErrorFacts {
  name?: unknown;
  type?: unknown;
  code?: unknown;
  cause?: unknown;
  retriable?: unknown;
  message?: unknown;
}

export function kafkaFailure({ phase, cause, facts }: KafkaSendFailure): KafkaFailureClass {
  if (phase === 'connect') return 'not_sent';
  const chain = chainOf(cause);
  if (phase === 'send' && isLoginFailure(cause)) return 'not_sent';
  if (facts.appended && NOT_WRITTEN.has(facts.code)) return 'unknown';
  if (facts.code !== undefined) return answeredClass(facts.code, chain);
  if (chain.some(({ name }) => name === 'KafkaDeadlineExceeded')) return 'unknown';
  const said = chain.find(({ type }) => typeof type === 'string');
  if (phase === 'send') return said ? refusedBeforeSend(said) : unsentClass(chain);
  // Without the broker's own code the client's error may be about its question for metadata.
  if (!facts.spread || !said) return 'unknown';
  const answer = answeredClass(said.code, chain);
  // One broker may have refused while the one that has the watched records is still to answer.
  return phase === 'answered' || answer === 'answered' ? answer : 'unknown';
}

/** The broker, or the one who gives out tokens, does not let us in. To ask again at once may get an account locked. */
export function isLoginFailure(error: unknown): boolean {
  return chainOf(error).some(
    ({ name, type, code }) =>
      name === 'KafkaJSSASLAuthenticationError' ||
      name === 'KafkaLoginFailed' ||
      (typeof type === 'string' && LOGIN_REFUSED.has(code)),
  );
}

/** The client has given up waiting for an answer. */
export const isRequestTimeout = (error: unknown): boolean =>
  chainOf(error).some(({ name }) => name === 'KafkaJSRequestTimeoutError');

/** A broker's answer is final, because the client does not retry. */
function answeredClass(code: unknown, chain: readonly ErrorFacts[]): KafkaFailureClass {
  if (NOT_WRITTEN.has(code)) return 'not_sent';
  if (TIMED_OUT.has(code)) return 'timed_out';
  const said = chain.find(({ type, code: own }) => typeof type === 'string' && own === code);
  return said?.retriable === false || REFUSED.has(code) ? 'answered' : 'unknown';
}

/**
 * Nothing was written, so the error answers a request for metadata. Where the broker does not know of our login (any more),
 * the next connection logs in anew.
 */
function refusedBeforeSend({ retriable, code }: ErrorFacts): KafkaFailureClass {
  return retriable === false && code !== ILLEGAL_SASL_STATE ? 'answered' : 'not_sent';
}

function unsentClass(chain: readonly ErrorFacts[]): KafkaFailureClass {
  const root = chain.at(-1);
  if (root?.name === 'KafkaJSNonRetriableError') {
    // "Disconnecting" means that the client stops, and says nothing about the record.
    return /disconnecting/.test(String(root.message)) ? 'not_sent' : 'invalid';
  }
  if (typeof root?.name === 'string' && root.name.startsWith('KafkaJS')) return 'not_sent';
  if (root?.name === 'KafkaNotCovered') return 'not_sent';
  return NETWORK_CODES.test(String(root?.code)) ? 'not_sent' : 'answered';
}

/** The error and its causes, outermost first; ends even where causes form a ring. */
function chainOf(error: unknown): ErrorFacts[] {
  const chain: ErrorFacts[] = [];
  for (let at = error; typeof at === 'object' && at !== null && chain.length < 10; at = (at as ErrorFacts).cause) {
    if (chain.includes(at)) break;
    chain.push(at);
  }
  return chain;
}

/** Error factory for `rejectOnTimeout`. Without a timeout, kafkajs can wait forever for a silent broker. */
export const kafkaTimeout =
  (operation: string) =>
  (ms: number): Error =>
    new KafkaDeadlineExceeded(operation, ms);
