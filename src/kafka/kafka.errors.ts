/**
 * Classifies a failed send by how far it got and by the broker's response.
 *
 * The kafkajs error alone is unreliable. The kafkajs error class for "retries exceeded" extends the class for
 * non-retriable errors, so a temporary failure looks permanent. Also, if kafkajs reconnects or refreshes metadata after
 * a failure, it reports the error of that step instead of the original error.
 */

/**
 * How far a send got:
 * - `connect`: the client was not connected yet.
 * - `send`: nothing was written to a socket.
 * - `written`: the records were written to a socket, but there is no response.
 * - `answered`: a broker responded.
 */
export type KafkaPhase = 'connect' | 'send' | 'written' | 'answered';

export type KafkaFailureClass = 'answered' | 'not_sent' | 'unknown' | 'timed_out' | 'invalid';

/** Details of a failed send that the kafkajs error does not contain. */
export interface KafkaSendFacts {
  /** The error code in the broker's response to this send, if it is known. */
  readonly code?: number | undefined;
  /** The broker may have appended the records before the error occurred. */
  readonly appended?: boolean;
  /**
   * True if the records may go to several Kafka partitions. The failure of such a send can be classified wrongly. At
   * worst, the records are then sent again, which is acceptable because only at-least-once targets make such sends.
   */
  readonly spread?: boolean;
}

/** A failed send. `phase` is how far it got, and `cause` is the kafkajs error. */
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

/** Sidelane's own timeout expired. kafkajs may still send the records later. */
export class KafkaDeadlineExceeded extends Error {
  constructor(operation: string, ms: number) {
    super(`${operation}: timed out after ${ms} ms`);
    this.name = 'KafkaDeadlineExceeded';
  }
}

/** The application's `oauthBearerProvider` failed or timed out. */
export class KafkaLoginFailed extends Error {
  constructor(cause: unknown) {
    super(
      `cannot get a Kafka login token from oauthBearerProvider: ${cause instanceof Error ? cause.message : String(cause)}`,
      { cause },
    );
    this.name = 'KafkaLoginFailed';
  }
}

/**
 * kafkajs reported success, but the broker did not acknowledge the records. This happens because kafkajs silently skips
 * partitions that it does not know.
 */
export class KafkaNotCovered extends Error {
  constructor(destination: string) {
    super(`Kafka did not acknowledge the records for ${destination}`);
    this.name = 'KafkaNotCovered';
  }
}

/**
 * The topic does not exist. This error replaces the broker's message "This server does not host this topic-partition",
 * which names neither the topic nor a fix.
 */
export class KafkaTopicMissing extends Error {
  constructor(topic: string, broker: string, cause: unknown) {
    super(
      `topic ${topic} does not exist, and Sidelane does not create topics. Run: kafka-topics.sh --bootstrap-server ${broker} --create --topic ${topic}`,
      { cause },
    );
    this.name = 'KafkaTopicMissing';
  }
}

/** True if a metadata request failed because the topic does not exist. */
export function isTopicMissing(error: unknown): boolean {
  return causeChain(error).some(({ type }) => type === 'UNKNOWN_TOPIC_OR_PARTITION');
}

/**
 * The Kafka error codes UNKNOWN_TOPIC_OR_PARTITION, NOT_LEADER and NOT_ENOUGH_REPLICAS. They normally mean that the
 * broker did not store the records. But if the response also contains an offset, the broker may have stored them.
 */
const NOT_WRITTEN = new Set<unknown>([3, 6, 19]);
/** The Kafka error codes REQUEST_TIMED_OUT and NETWORK_EXCEPTION. */
const TIMED_OUT = new Set<unknown>([7, 13]);
/**
 * The Kafka error code CORRUPT_MESSAGE. Kafka marks this error as retriable, but Sidelane treats it as a definite
 * failure of the job. The error concerns only one record, so it must not pause the whole target.
 */
const REFUSED = new Set<unknown>([2]);
/** The Kafka error codes UNSUPPORTED_SASL_MECHANISM and SASL_AUTHENTICATION_FAILED. */
const LOGIN_REFUSED = new Set<unknown>([33, 58]);
const ILLEGAL_SASL_STATE = 34;
const NETWORK_CODES = /^(ECONN|ENOTFOUND|EAI_|EHOST|ENET|ETIMEDOUT|EPIPE)/;

interface ErrorFields {
  name?: unknown;
  type?: unknown;
  code?: unknown;
  cause?: unknown;
  retriable?: unknown;
  message?: unknown;
}

export function classifyKafkaFailure({ phase, cause, facts }: KafkaSendFailure): KafkaFailureClass {
  if (phase === 'connect') return 'not_sent';
  const chain = causeChain(cause);
  if (phase === 'send' && isLoginFailure(cause)) return 'not_sent';
  if (facts.appended && NOT_WRITTEN.has(facts.code)) return 'unknown';
  if (facts.code !== undefined) return classifyResponse(facts.code, chain);
  if (chain.some(({ name }) => name === 'KafkaDeadlineExceeded')) return 'unknown';
  const protocolError = chain.find(({ type }) => typeof type === 'string');
  if (phase === 'send') return protocolError ? classifyMetadataError(protocolError) : classifyClientError(chain);
  // At this point, the records were written to a socket, but the broker's error code for them is unknown. The kafkajs
  // error is no reliable substitute, because it may come from a later metadata request.
  if (!facts.spread || !protocolError) return 'unknown';
  const failureClass = classifyResponse(protocolError.code, chain);
  // A send to several partitions can consist of several requests. `phase` describes only the request with the first
  // record. That request may still be unanswered although another broker has returned an error.
  return phase === 'answered' || failureClass === 'answered' ? failureClass : 'unknown';
}

/** True if the broker or the token provider rejected the login. An immediate retry could get the account locked. */
export function isLoginFailure(error: unknown): boolean {
  return causeChain(error).some(
    ({ name, type, code }) =>
      name === 'KafkaJSSASLAuthenticationError' ||
      name === 'KafkaLoginFailed' ||
      (typeof type === 'string' && LOGIN_REFUSED.has(code)),
  );
}

/** True if kafkajs timed out while waiting for a response. */
export const isRequestTimeout = (error: unknown): boolean =>
  causeChain(error).some(({ name }) => name === 'KafkaJSRequestTimeoutError');

/** Classifies the error code in a broker's response. No other response can follow, because kafkajs does not retry. */
function classifyResponse(code: unknown, chain: readonly ErrorFields[]): KafkaFailureClass {
  if (NOT_WRITTEN.has(code)) return 'not_sent';
  if (TIMED_OUT.has(code)) return 'timed_out';
  const protocolError = chain.find(({ type, code: own }) => typeof type === 'string' && own === code);
  return protocolError?.retriable === false || REFUSED.has(code) ? 'answered' : 'unknown';
}

/**
 * Classifies a broker's error response to a metadata request. No record has been sent at that point. Kafka marks
 * ILLEGAL_SASL_STATE as not retriable. It still counts as `not_sent` here, because the next connection logs in again.
 */
function classifyMetadataError({ retriable, code }: ErrorFields): KafkaFailureClass {
  return retriable === false && code !== ILLEGAL_SASL_STATE ? 'answered' : 'not_sent';
}

function classifyClientError(chain: readonly ErrorFields[]): KafkaFailureClass {
  const root = chain.at(-1);
  if (root?.name === 'KafkaJSNonRetriableError') {
    // "Disconnecting" means that the client is shutting down, not that the record is invalid.
    return /disconnecting/.test(String(root.message)) ? 'not_sent' : 'invalid';
  }
  if (typeof root?.name === 'string' && root.name.startsWith('KafkaJS')) return 'not_sent';
  if (root?.name === 'KafkaNotCovered') return 'not_sent';
  return NETWORK_CODES.test(String(root?.code)) ? 'not_sent' : 'answered';
}

/** Returns the error and its causes, outermost first. Handles circular causes. */
function causeChain(error: unknown): ErrorFields[] {
  const chain: ErrorFields[] = [];
  for (
    let current = error;
    typeof current === 'object' && current !== null && chain.length < 10;
    current = (current as ErrorFields).cause
  ) {
    if (chain.includes(current)) break;
    chain.push(current);
  }
  return chain;
}

/** Error factory for `rejectOnTimeout`. Without a timeout, kafkajs can wait forever for an unresponsive broker. */
export const kafkaTimeout =
  (operation: string) =>
  (ms: number): Error =>
    new KafkaDeadlineExceeded(operation, ms);
