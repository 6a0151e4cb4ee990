import { describe, expect, it } from '@jest/globals';
import { isSameAccess } from '../../src/kafka/connection_settings.js';
import { BootError } from '../../src/common/errors.js';
import { DeliveryMode } from '../../src/jobs/jobs.types.js';
import { resolveKafkaOptions, type KafkaModuleOptions } from '../../src/kafka/kafka.options.js';

const errorsOf = (...args: Parameters<typeof resolveKafkaOptions>): string => {
  try {
    resolveKafkaOptions(...args);
  } catch (error) {
    expect(error).toBeInstanceOf(BootError);
    return (error as BootError).message;
  }
  return '';
};

describe('Kafka options', () => {
  it('read brokers and additional targets from the environment', () => {
    const config = resolveKafkaOptions(
      {},
      { KAFKA_BROKERS: 'a:1, b:2', KAFKA_TARGET_TOPICS: 'orders, audit:at_least_once,' },
    );
    expect(config.brokers).toEqual(['a:1', 'b:2']);
    expect(config.targets).toEqual([
      { topic: 'orders', delivery_mode: DeliveryMode.atMostOnce },
      { topic: 'audit', delivery_mode: DeliveryMode.atLeastOnce },
    ]);
  });

  it('default to a connect timeout of 3 s and a request timeout of 10 s', () => {
    expect(resolveKafkaOptions({}, {})).toMatchObject({
      enabled: true,
      brokers: [],
      targets: [],
      connect_timeout_ms: 3_000,
      request_timeout_ms: 10_000,
    });
  });

  it('let the environment switch a declared topic to at least once', () => {
    const config = resolveKafkaOptions(
      { topics: [{ event: 'order_changed', default_topic: 'orders' }] },
      { KAFKA_TARGET_TOPICS: 'orders:at_least_once' },
    );
    expect(config.targets).toEqual([{ topic: 'orders', delivery_mode: DeliveryMode.atLeastOnce }]);
  });

  it('keep the declared mode if the environment lists the topic without a mode', () => {
    const config = resolveKafkaOptions(
      { topics: [{ event: 'e', default_topic: 'orders', delivery_mode: DeliveryMode.atLeastOnce }] },
      { KAFKA_TARGET_TOPICS: 'orders' },
    );
    expect(config.targets).toEqual([{ topic: 'orders', delivery_mode: DeliveryMode.atLeastOnce }]);
  });

  it('create one target for two events with the same topic', () => {
    const topics = ['a', 'b'].map((event) => ({ event, default_topic: 'orders' }));
    expect(resolveKafkaOptions({ topics }, {}).targets).toHaveLength(1);
  });

  it.each([
    ['orders:exactly_once', /expected topic or topic:at_least_once, got "orders:exactly_once"/],
    ['orders:at_least_once:x', /expected topic or topic:at_least_once/],
    ['orders,orders:at_least_once', /orders is listed twice/],
    ['my topic', /letters, digits.*got "my topic"/],
    ['..', /got "\.\."/],
  ])('reject KAFKA_TARGET_TOPICS=%s with the reason', (text, message) => {
    expect(errorsOf({}, { KAFKA_TARGET_TOPICS: text })).toMatch(message);
  });

  it('keep max_in_flight when the environment switches a topic to at least once', () => {
    const topics = [{ event: 'e', default_topic: 'orders', max_in_flight: 20 }];
    expect(resolveKafkaOptions({ topics }, {}).targets).toEqual([
      { topic: 'orders', delivery_mode: DeliveryMode.atMostOnce, max_in_flight: 20 },
    ]);
    expect(resolveKafkaOptions({ topics }, { KAFKA_TARGET_TOPICS: 'orders:at_least_once' }).targets).toEqual([
      { topic: 'orders', delivery_mode: DeliveryMode.atLeastOnce, max_in_flight: 20 },
    ]);
  });

  it('require the same retention for all events of a topic', () => {
    const kept = { event: 'a', default_topic: 'orders', keep_done_ms: 1_000, keep_dead_ms: 2_000 };
    const { targets } = resolveKafkaOptions({ topics: [kept, { ...kept, event: 'b' }] }, {});
    expect(targets).toMatchObject([{ topic: 'orders', keep_done_ms: 1_000, keep_dead_ms: 2_000 }]);
    expect(errorsOf({ topics: [kept, { event: 'b', default_topic: 'orders' }] }, {})).toMatch(
      /topics\[b\].keep_done_ms: orders is already declared with a different keep_done_ms/,
    );
    expect(errorsOf({ topics: [{ ...kept, keep_done_ms: 0 }] }, {})).toMatch(/topics\[a\].keep_done_ms: .*got 0/);
  });

  it.each([0, -1, 1.5, NaN, '20' as unknown as number])(
    'reject max_in_flight %s and name the option',
    (max_in_flight) => {
      const topics = [{ event: 'e', default_topic: 'orders', max_in_flight }];
      expect(errorsOf({ topics }, {})).toBe(
        `kafka.topics[e].max_in_flight: expected a whole number of at least 1, got ${max_in_flight}`,
      );
    },
  );

  it('reject two events of one topic with different max_in_flight', () => {
    const topics = [
      { event: 'a', default_topic: 'orders', max_in_flight: 20 },
      { event: 'b', default_topic: 'orders' },
    ];
    expect(errorsOf({ topics }, {})).toMatch(
      /topics\[b\]\.max_in_flight: orders is already declared with a different max_in_flight/,
    );
  });

  const password = 'pass word';
  it.each([
    ['ssl', { ssl: 'yes' }, 'kafka.ssl: expected true, false or options of tls.connect'],
    [
      'unknown mechanism',
      { sasl: { mechanism: 'gssapi', password } },
      /^kafka.sasl.mechanism: expected one of plain.*"gssapi"$/,
    ],
    ['no user', { sasl: { mechanism: 'plain', password } }, 'kafka.sasl.username: expected a non-empty string'],
    [
      'no password',
      { sasl: { mechanism: 'scram-sha-256', username: 'a', password: '' } },
      'kafka.sasl.password: expected a non-empty string',
    ],
    [
      'no token provider',
      { sasl: { mechanism: 'oauthbearer', password } },
      'kafka.sasl.oauthBearerProvider: expected a function that returns a token',
    ],
  ])('reject invalid security options (%s) without revealing a secret', (_, access, expected) => {
    const message = errorsOf(access as unknown as KafkaModuleOptions, {});
    expect(message).toMatch(expected);
    expect(message).not.toContain(password);
  });

  it('report all validation errors at once', () => {
    const errors = errorsOf(
      {
        brokers: ['nowhere'],
        connect_timeout_ms: 0,
        topics: [
          { event: 'a', default_topic: 'orders' },
          { event: 'a', default_topic: 'orders', delivery_mode: DeliveryMode.atLeastOnce },
        ],
      },
      {},
    );
    expect(errors).toMatch(/kafka.brokers: expected host:port, got "nowhere"/);
    expect(errors).toMatch(/kafka.connect_timeout_ms/);
    expect(errors).toMatch(/each event to be listed only once/);
    expect(errors).toMatch(/a different delivery_mode/);
  });
});

it('ignores the order of brokers when comparing connection settings', () => {
  const access = (...brokers: string[]) => ({ brokers, ssl: undefined, sasl: undefined });
  expect(isSameAccess(access('a:1', 'b:1'), access('b:1', 'a:1'))).toBe(true);
  expect(isSameAccess(access('a:1', 'b:1'), access('a:1', 'c:1'))).toBe(false);
});
