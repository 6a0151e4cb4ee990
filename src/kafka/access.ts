/**
 * How a pod reaches the cluster: addresses, TLS and login. The module's options say it, and the host's settings may say
 * something else while the application runs.
 */
import type { ClientConfig, OauthbearerProviderResponse, SASLOptions } from './kafkajs.js';
import type { ConnectionOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { machineTimers } from '../common/ports/clock.js';
import { kafkaTimeout, KafkaLoginFailed } from './kafka.errors.js';

/**
 * `mechanism` is `plain`, `scram-sha-256` or `scram-sha-512` with `username` and `password`, or `oauthbearer` with
 * `oauthBearerProvider`, which is asked for a token at every login.
 */
export type KafkaSasl = Exclude<SASLOptions, { mechanism: 'aws' }>;

export interface KafkaAccess {
  /** Each `host:port`. */
  readonly brokers: readonly string[];
  /** TLS. `true`: trusts the authorities that Node trusts; else what `tls.connect` takes, such as `ca`, `cert`, `key`. */
  readonly ssl?: boolean | ConnectionOptions | undefined;
  readonly sasl?: KafkaSasl | undefined;
}

const WITH_PASSWORD: readonly unknown[] = ['plain', 'scram-sha-256', 'scram-sha-512'];

/** What is wrong, each with the name of its field. Names no secret. Settings come from anywhere: types prove nothing. */
export function accessFaults({ brokers, ssl, sasl }: KafkaAccess): string[] {
  const faults: string[] = [];
  if (!Array.isArray(brokers)) faults.push('kafka.brokers: expected a list of host:port');
  else {
    const wrong = brokers.filter((broker) => !/^\S+:\d+$/.test(String(broker)));
    faults.push(...wrong.map((broker) => `kafka.brokers: expected host:port, got ${JSON.stringify(broker)}`));
  }
  if (ssl !== undefined && typeof ssl !== 'boolean' && (typeof ssl !== 'object' || ssl === null)) {
    faults.push('kafka.ssl: expected true, false or options of tls.connect');
  }
  return sasl === undefined ? faults : [...faults, ...saslFaults(sasl)];
}

function saslFaults(sasl: KafkaSasl): string[] {
  const { mechanism, ...login } = (sasl ?? {}) as unknown as Record<string, unknown>;
  if (mechanism === 'oauthbearer') {
    const known = typeof login['oauthBearerProvider'] === 'function';
    return known ? [] : ['kafka.sasl.oauthBearerProvider: expected a function that gives a token'];
  }
  if (!WITH_PASSWORD.includes(mechanism)) {
    const known = [...WITH_PASSWORD, 'oauthbearer'].join(', ');
    return [`kafka.sasl.mechanism: expected one of ${known}, got ${JSON.stringify(mechanism)}`];
  }
  const missing = ['username', 'password'].filter((field) => typeof login[field] !== 'string' || login[field] === '');
  return missing.map((field) => `kafka.sasl.${field}: expected a text that is not empty`);
}

/** Functions do not count: a host may build new ones at every reading of its settings. */
export function sameAccess(one: KafkaAccess, other: KafkaAccess): boolean {
  const untouched = one.brokers === other.brokers && one.ssl === other.ssl && one.sasl === other.sasl;
  return untouched || isDeepStrictEqual(dataOf(one), dataOf(other));
}

function dataOf({ brokers, ssl, sasl }: KafkaAccess): unknown {
  const fields = (of: object | undefined): unknown =>
    Object.entries(of ?? {}).filter(([, value]) => typeof value !== 'function');
  // A lookup of addresses may answer them in another order each time.
  return [[...brokers].sort(), typeof ssl === 'object' ? fields(ssl) : (ssl ?? false), fields(sasl)];
}

/** The client's own options. It writes into them, so they are copies. */
export function clientAccess({ ssl, sasl }: KafkaAccess, login_ms: number): Pick<ClientConfig, 'ssl' | 'sasl'> {
  return { ...(ssl && { ssl }), ...(sasl && { sasl: clientLogin(sasl, login_ms) }) };
}

function clientLogin(sasl: KafkaSasl, login_ms: number): NonNullable<ClientConfig['sasl']> {
  if (sasl.mechanism !== 'oauthbearer') return { ...sasl };
  const oauthBearerProvider = async (): Promise<OauthbearerProviderResponse> => {
    try {
      return await rejectOnTimeout(
        machineTimers,
        login_ms,
        (async () => sasl.oauthBearerProvider())(),
        kafkaTimeout('Kafka token'),
      );
    } catch (cause) {
      // Whatever the host's function throws: no record has left, and none is to blame.
      throw new KafkaLoginFailed(cause);
    }
  };
  return { mechanism: 'oauthbearer', oauthBearerProvider };
}
