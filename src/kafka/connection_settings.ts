/**
 * Connection settings for a Kafka cluster: brokers, TLS and SASL. They come from the module options, and the `settings`
 * callback can override them at runtime.
 */
import type { ClientConfig, OauthbearerProviderResponse, SASLOptions } from './kafkajs_loader.js';
import type { ConnectionOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { machineTimers } from '../common/ports/clock.js';
import { kafkaTimeout, KafkaLoginFailed } from './kafka.errors.js';

/**
 * SASL credentials. The mechanisms `plain`, `scram-sha-256` and `scram-sha-512` need `username` and `password`.
 * `oauthbearer` needs `oauthBearerProvider`, which is called for a token at every login.
 */
export type KafkaSasl = Exclude<SASLOptions, { mechanism: 'aws' }>;

export interface KafkaAccess {
  /** Broker addresses, each as `host:port`. */
  readonly brokers: readonly string[];
  /**
   * Enables TLS. Pass `true` to trust Node's default certificate authorities, or `tls.connect` options such as `ca`,
   * `cert` and `key`. Default: no TLS.
   */
  readonly ssl?: boolean | ConnectionOptions | undefined;
  /** SASL credentials. Default: no authentication. */
  readonly sasl?: KafkaSasl | undefined;
}

const PASSWORD_MECHANISMS: readonly unknown[] = ['plain', 'scram-sha-256', 'scram-sha-512'];

/**
 * Returns the validation errors, which name the field but never include a secret. Checks types too, because runtime
 * settings may come from an untyped source.
 */
export function validateAccess({ brokers, ssl, sasl }: KafkaAccess): string[] {
  const errors: string[] = [];
  if (!Array.isArray(brokers)) errors.push('kafka.brokers: expected a list of host:port');
  else {
    const invalid = brokers.filter((broker) => !/^\S+:\d+$/.test(String(broker)));
    errors.push(...invalid.map((broker) => `kafka.brokers: expected host:port, got ${JSON.stringify(broker)}`));
  }
  if (ssl !== undefined && typeof ssl !== 'boolean' && (typeof ssl !== 'object' || ssl === null)) {
    errors.push('kafka.ssl: expected true, false or options of tls.connect');
  }
  return sasl === undefined ? errors : [...errors, ...validateSasl(sasl)];
}

function validateSasl(sasl: KafkaSasl): string[] {
  const { mechanism, ...login } = (sasl ?? {}) as unknown as Record<string, unknown>;
  if (mechanism === 'oauthbearer') {
    const known = typeof login['oauthBearerProvider'] === 'function';
    return known ? [] : ['kafka.sasl.oauthBearerProvider: expected a function that returns a token'];
  }
  if (!PASSWORD_MECHANISMS.includes(mechanism)) {
    const known = [...PASSWORD_MECHANISMS, 'oauthbearer'].join(', ');
    return [`kafka.sasl.mechanism: expected one of ${known}, got ${JSON.stringify(mechanism)}`];
  }
  const missing = ['username', 'password'].filter((field) => typeof login[field] !== 'string' || login[field] === '');
  return missing.map((field) => `kafka.sasl.${field}: expected a non-empty string`);
}

/**
 * Returns true if two configurations have the same brokers, TLS and SASL settings. Ignores fields that are functions,
 * because the application may create new functions each time its settings are read.
 */
export function isSameAccess(one: KafkaAccess, other: KafkaAccess): boolean {
  const isIdentical = one.brokers === other.brokers && one.ssl === other.ssl && one.sasl === other.sasl;
  return isIdentical || isDeepStrictEqual(toComparable(one), toComparable(other));
}

function toComparable({ brokers, ssl, sasl }: KafkaAccess): unknown {
  const fields = (of: object | undefined): unknown =>
    Object.entries(of ?? {}).filter(([, value]) => typeof value !== 'function');
  // Service discovery may return the brokers in a different order each time.
  return [[...brokers].sort(), typeof ssl === 'object' ? fields(ssl) : (ssl ?? false), fields(sasl)];
}

/** Builds the `ssl` and `sasl` options for kafkajs. Copies `sasl`, because kafkajs mutates it. */
export function toClientSecurity({ ssl, sasl }: KafkaAccess, login_ms: number): Pick<ClientConfig, 'ssl' | 'sasl'> {
  return { ...(ssl && { ssl }), ...(sasl && { sasl: toClientSasl(sasl, login_ms) }) };
}

function toClientSasl(sasl: KafkaSasl, login_ms: number): NonNullable<ClientConfig['sasl']> {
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
      // Report any error from the token provider as a login failure: no record was sent, and no job is at fault.
      throw new KafkaLoginFailed(cause);
    }
  };
  return { mechanism: 'oauthbearer', oauthBearerProvider };
}
