import { describe, expect, it } from '@jest/globals';
import kafkajs from 'kafkajs';
import {
  KafkaDeadlineExceeded,
  KafkaLoginFailed,
  KafkaNotCovered,
  KafkaSendFailure,
  classifyKafkaFailure,
  type KafkaPhase,
  type KafkaSendFacts,
} from '../../src/kafka/kafka.errors.js';

const {
  KafkaJSBrokerNotFound,
  KafkaJSConnectionError,
  KafkaJSLockTimeout,
  KafkaJSMetadataNotLoaded,
  KafkaJSNonRetriableError,
  KafkaJSNumberOfRetriesExceeded,
  KafkaJSProtocolError,
  KafkaJSRequestTimeoutError,
  KafkaJSSASLAuthenticationError,
} = kafkajs;

// The kafkajs type declarations omit constructor arguments that kafkajs itself passes.
type ErrorClass = new (message: unknown, options?: unknown) => Error;
const make = (type: unknown, message: unknown, options: unknown = {}): Error =>
  new (type as ErrorClass)(message, options);

const CODES: Record<string, number> = {
  CORRUPT_MESSAGE: 2,
  UNKNOWN_TOPIC_OR_PARTITION: 3,
  LEADER_NOT_AVAILABLE: 5,
  NOT_LEADER_FOR_PARTITION: 6,
  REQUEST_TIMED_OUT: 7,
  MESSAGE_TOO_LARGE: 10,
  NETWORK_EXCEPTION: 13,
  NOT_ENOUGH_REPLICAS: 19,
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: 20,
  TOPIC_AUTHORIZATION_FAILED: 29,
  UNSUPPORTED_SASL_MECHANISM: 33,
  ILLEGAL_SASL_STATE: 34,
};
const protocol = (type: string, retriable: boolean): Error =>
  make(KafkaJSProtocolError, { message: type, type, code: CODES[type], retriable }, { retriable });
/** Wraps an error as kafkajs does when it has no retries left. */
const exceeded = (cause: Error): Error =>
  make(KafkaJSNumberOfRetriesExceeded, cause, { retryCount: 0, retryTime: 100 });
const refused = make(KafkaJSConnectionError, 'Connection error: connect ECONNREFUSED', { code: 'ECONNREFUSED' });
const closed = make(KafkaJSConnectionError, 'Closed connection');
const timeout = make(KafkaJSRequestTimeoutError, 'Request Produce timed out', {});
const noToken = new KafkaLoginFailed(new KafkaDeadlineExceeded('token', 1));
const circular = Object.assign(new Error('a'), { cause: undefined as unknown });
circular.cause = circular;

const table: [condition: string, error: unknown, phase: KafkaPhase, expected: string][] = [
  ['the broker rejects the message as too large', protocol('MESSAGE_TOO_LARGE', false), 'answered', 'answered'],
  ['write access to the topic is denied', protocol('TOPIC_AUTHORIZATION_FAILED', false), 'send', 'answered'],
  ['the broker rejects the record as corrupt', exceeded(protocol('CORRUPT_MESSAGE', true)), 'answered', 'answered'],
  ['the error is not a Kafka error', new TypeError('not a string'), 'send', 'answered'],
  ['a non-Error value is thrown before the send', 'text', 'send', 'answered'],

  ['the connect fails with any error', new TypeError('boom'), 'connect', 'not_sent'],
  ['the connect times out', new KafkaDeadlineExceeded('connect', 1), 'connect', 'not_sent'],
  ['the reconnect is refused before anything was written', exceeded(refused), 'send', 'not_sent'],
  ['the reconnect fails with a socket error', Object.assign(new Error('x'), { code: 'ENOTFOUND' }), 'send', 'not_sent'],
  ['the broker is not in the metadata', exceeded(make(KafkaJSBrokerNotFound, 'none')), 'send', 'not_sent'],
  ['the metadata is not loaded', exceeded(make(KafkaJSMetadataNotLoaded, 'none')), 'send', 'not_sent'],
  ['the request for metadata timed out', exceeded(timeout), 'send', 'not_sent'],
  ['the client could not get its lock', make(KafkaJSLockTimeout, 'lock'), 'send', 'not_sent'],
  ['the reconnect cannot log in', make(KafkaJSSASLAuthenticationError, 'no'), 'send', 'not_sent'],
  [
    'the reconnect uses an unsupported SASL mechanism',
    protocol('UNSUPPORTED_SASL_MECHANISM', false),
    'send',
    'not_sent',
  ],
  ['the SASL session is no longer valid', protocol('ILLEGAL_SASL_STATE', false), 'send', 'not_sent'],
  ['the token provider times out on reconnect', exceeded(noToken), 'send', 'not_sent'],
  ['the client is stopping', make(KafkaJSNonRetriableError, 'The producer is disconnecting; …'), 'send', 'not_sent'],
  ['the client skips a partition it does not know', new KafkaNotCovered('topic a, partition 9'), 'send', 'not_sent'],
  ['the topic does not exist', exceeded(protocol('UNKNOWN_TOPIC_OR_PARTITION', true)), 'send', 'not_sent'],
  ['a leader is being elected', exceeded(protocol('LEADER_NOT_AVAILABLE', true)), 'send', 'not_sent'],
  ['the leader has moved', exceeded(protocol('NOT_LEADER_FOR_PARTITION', true)), 'answered', 'not_sent'],
  ['there are too few replicas', exceeded(protocol('NOT_ENOUGH_REPLICAS', true)), 'answered', 'not_sent'],

  ['the produce request timed out', exceeded(timeout), 'written', 'unknown'],
  ['the connection broke after the write', exceeded(closed), 'written', 'unknown'],
  ['a refused reconnect hides the result of the write', exceeded(refused), 'written', 'unknown'],
  [
    'a metadata error hides the result of the write',
    protocol('UNKNOWN_TOPIC_OR_PARTITION', true),
    'written',
    'unknown',
  ],
  ['a leader election hides the response', exceeded(protocol('LEADER_NOT_AVAILABLE', true)), 'answered', 'unknown'],
  ['replicas were lost after the append', protocol('NOT_ENOUGH_REPLICAS_AFTER_APPEND', true), 'answered', 'unknown'],
  ['one of two topics is skipped', new KafkaNotCovered('topic a'), 'answered', 'unknown'],
  ['the response cannot be parsed', new RangeError('out of bounds'), 'answered', 'unknown'],
  ['our own timeout expires during the send', new KafkaDeadlineExceeded('send', 1), 'send', 'unknown'],

  ['the broker timed out waiting for replicas', exceeded(protocol('REQUEST_TIMED_OUT', true)), 'answered', 'timed_out'],
  ['the broker reports a network error', exceeded(protocol('NETWORK_EXCEPTION', true)), 'answered', 'timed_out'],

  ['the client rejects the record', make(KafkaJSNonRetriableError, 'Invalid message without value'), 'send', 'invalid'],
  ['the causes of an error are circular', circular, 'send', 'answered'],
];

/** In these cases the producer has two facts: the error that the client threw, and the broker's error code. */
const casesWithCode: [condition: string, code: number, error: unknown, expected: string][] = [
  ['a refused reconnect hides a moved leader', 6, exceeded(refused), 'not_sent'],
  ['our own timeout expires during the leader lookup', 6, new KafkaDeadlineExceeded('s', 1), 'not_sent'],
  ['a metadata error hides lost replicas', 20, protocol('UNKNOWN_TOPIC_OR_PARTITION', true), 'unknown'],
  ['access to another topic is denied meanwhile', 20, protocol('TOPIC_AUTHORIZATION_FAILED', false), 'unknown'],
  ['another topic is deleted meanwhile', 7, protocol('UNKNOWN_TOPIC_OR_PARTITION', true), 'timed_out'],
  ['a refused reconnect hides a record too large', 10, exceeded(refused), 'unknown'],
  ['the client throws after the record was written', 0, new TypeError('boom'), 'unknown'],
];

const multiPartitionCases: [condition: string, error: unknown, phase: KafkaPhase, expected: string][] = [
  ['the first partition rejects a record', protocol('MESSAGE_TOO_LARGE', false), 'answered', 'answered'],
  ['the first partition has a new leader', protocol('NOT_LEADER_FOR_PARTITION', true), 'answered', 'not_sent'],
  [
    'another partition rejects a record before the first responds',
    protocol('MESSAGE_TOO_LARGE', false),
    'written',
    'answered',
  ],
  [
    'another partition reports a corrupt record before the first responds',
    exceeded(protocol('CORRUPT_MESSAGE', true)),
    'written',
    'answered',
  ],
  ['the connection is lost before the first partition responds', exceeded(closed), 'written', 'unknown'],
  [
    'another partition reports a new leader before the first responds',
    protocol('NOT_LEADER_FOR_PARTITION', true),
    'written',
    'unknown',
  ],
];

const classOf = (error: unknown, phase: KafkaPhase, facts?: KafkaSendFacts): string =>
  classifyKafkaFailure(new KafkaSendFailure(phase, error, facts));

/** Finds the Kafka error code in the error or its causes. */
function codeIn(error: unknown): number | undefined {
  const { code, cause } = error as { code?: unknown; cause?: unknown };
  if (typeof code === 'number') return code;
  return cause instanceof Error && cause !== error ? codeIn(cause) : undefined;
}

describe('classifyKafkaFailure', () => {
  it.each(table)('classifies the failure when %s', (_, error, phase, expected) => {
    expect(classOf(error, phase, { code: phase === 'answered' ? codeIn(error) : undefined })).toBe(expected);
  });

  it.each(casesWithCode)('uses the response code when %s (code %d)', (_, code, error, expected) => {
    expect(classOf(error, 'answered', { code })).toBe(expected);
  });

  it.each([3, 6, 19])('returns unknown if the broker lost leadership after the append (code %d)', (code) => {
    const moved = exceeded(protocol('NOT_LEADER_FOR_PARTITION', true));
    expect(classOf(moved, 'answered', { code, appended: true })).toBe('unknown');
    expect(classOf(moved, 'answered', { code, appended: false })).toBe('not_sent');
  });

  it.each(table.filter(([, , phase]) => phase === 'answered'))(
    'returns unknown without a response code when %s',
    (_, error) => expect(classOf(error, 'answered')).toBe('unknown'),
  );

  it.each(multiPartitionCases)('classifies a multi-partition send when %s', (_, error, phase, expected) => {
    expect(classOf(error, phase, { spread: true })).toBe(expected);
  });
});
