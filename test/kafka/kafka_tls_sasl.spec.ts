/** Tests against a broker that requires TLS and SASL, including changes of the connection settings at runtime. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Kafka, logLevel, type Admin } from 'kafkajs';
import { randomUUID } from 'node:crypto';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import type { KafkaModuleOptions, KafkaSettings } from '../../src/kafka/kafka.options.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { PASSWORD, startSecuredBroker, USER, type SecuredBroker } from './tls_sasl_broker.js';
import { createTopics, sizeOfTopic } from '../../scripts/local_servers/kafka/kafka_topics.js';

const PROBE_MS = 30_000;

/** Builds an unsigned JWT, which Kafka accepts by default. */
function tokenOf(user: string): string {
  const now = Math.floor(Date.now() / 1_000);
  const parts = [{ alg: 'none' }, { sub: user, iat: now, exp: now + 600 }];
  return `${parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')}.`;
}

describe('a Kafka target with TLS and SASL', () => {
  const db = new TestDatabase();
  let broker: SecuredBroker;
  let admin: Admin;
  let topic: string;
  let clock: FakeClock;

  beforeAll(async () => {
    broker = await startSecuredBroker();
    admin = new Kafka({ brokers: [broker.plain], logLevel: logLevel.NOTHING }).admin();
    await admin.connect();
  });

  beforeEach(async () => {
    clock = new FakeClock();
    topic = `orders.${randomUUID().slice(0, 8)}`;
    await createTopics(admin, [{ topic }]);
  });

  afterEach(() => db.reset());

  afterAll(async () => {
    await db.drop();
    await admin.disconnect();
    await broker.remove();
  });

  const countDelivered = (): Promise<number> => sizeOfTopic(admin, topic);
  const login = (password = PASSWORD, mechanism: 'plain' | 'scram-sha-256' | 'scram-sha-512' = 'plain') => {
    return { mechanism, username: USER, password };
  };

  async function openPod(options: KafkaModuleOptions): Promise<TestPod> {
    const defaults = {
      brokers: [broker.secure],
      ssl: { ca: broker.ca },
      sasl: login(),
      connect_timeout_ms: 6_000,
      request_timeout_ms: 5_000,
    };
    const topics = [{ event: 'order_changed', default_topic: topic }];
    const imports = [KafkaModule.forRoot({ ...defaults, topics, target_topics: '', ...options })];
    const pod = await db.pod({ partitions: 1 }, [], clock, { imports });
    await pod.leases.heartbeat();
    return pod;
  }

  async function send(pod: TestPod, payload: unknown = 1): Promise<void> {
    await pod.sideEffect.enqueue(`kafka:${topic}`, payload, { code: 'order_changed', dedupe_key: randomUUID() });
    await pod.drain();
  }

  const remainingJobs = (pod: TestPod) => pod.collections.jobs.find().toArray();

  /** Expects that the job is waiting with no attempt used, and that the target was paused for `reason`. */
  async function expectToWait(pod: TestPod, reason: RegExp): Promise<void> {
    expect(await remainingJobs(pod)).toMatchObject([{ status: 'PENDING', attempts: 0 }]);
    expect(pod.eventsOf('target_paused')).toMatchObject([{ reason: expect.stringMatching(reason) }]);
    expect(await countDelivered()).toBe(0);
  }

  it.each(['plain', 'scram-sha-256', 'scram-sha-512'] as const)('delivers records (%s)', async (mechanism) => {
    const pod = await openPod({ sasl: login(PASSWORD, mechanism) });
    await send(pod);
    expect([(await remainingJobs(pod)).length, await countDelivered()]).toEqual([0, 1]);
  });

  it('delivers records (oauthbearer)', async () => {
    const oauthBearerProvider = async () => ({ value: tokenOf(USER) });
    const pod = await openPod({ sasl: { mechanism: 'oauthbearer', oauthBearerProvider } });
    await send(pod);
    expect([(await remainingJobs(pod)).length, await countDelivered()]).toEqual([0, 1]);
  });

  it('counts an attempt when the broker rejects a record', async () => {
    const configEntries = [{ name: 'max.message.bytes', value: '1000' }];
    topic = `${topic}.small`;
    await createTopics(admin, [{ topic, configEntries }]);
    const pod = await openPod({});
    await send(pod, 'x'.repeat(2_000));
    expect(await remainingJobs(pod)).toMatchObject([{ status: 'PENDING', attempts: 1 }]);
    expect(pod.eventsOf('target_paused')).toEqual([]);
  });

  const connectFailures: [what: string, options: () => KafkaModuleOptions, reason: RegExp][] = [
    ['the password is wrong', () => ({ sasl: login('wrong') }), /PLAIN authentication failed.*Invalid username/],
    [
      'the password is wrong (SCRAM)',
      () => ({ sasl: login('wrong', 'scram-sha-512') }),
      /SCRAM SHA512 authentication failed/,
    ],
    ['the certificate has expired', () => ({ brokers: [broker.expired] }), /certificate has expired/],
    ['the certificate is not trusted', () => ({ ssl: true }), /unable to verify the first certificate/],
    [
      'the token provider fails',
      () => ({
        sasl: { mechanism: 'oauthbearer', oauthBearerProvider: () => Promise.reject(new TypeError('no issuer')) },
      }),
      /cannot get a Kafka login token from oauthBearerProvider: no issuer/,
    ],
    [
      'the token is invalid',
      () => ({ sasl: { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: 'expired' }) } }),
      /not valid given the current SASL state/,
    ],
    [
      'the token provider times out',
      () => ({
        connect_timeout_ms: 300,
        sasl: { mechanism: 'oauthbearer', oauthBearerProvider: () => new Promise(() => undefined) },
      }),
      /timed out after \d+ ms/,
    ],
  ];

  it.each(connectFailures)('pauses with the reason and uses no attempt when %s', async (_, options, reason) => {
    const pod = await openPod(options());
    await send(pod);
    await expectToWait(pod, reason);
  });

  it('applies changed connection settings without a restart', async () => {
    let settings: KafkaSettings = { sasl: login('wrong') };
    const pod = await openPod({ settings: () => settings });
    await send(pod);
    await expectToWait(pod, /authentication failed/);
    settings = { sasl: login() };
    clock.advance(PROBE_MS);
    await pod.leases.heartbeat();
    await pod.drain();
    expect([(await remainingJobs(pod)).length, await countDelivered()]).toEqual([0, 1]);
    settings = { brokers: [broker.expired] };
    await send(pod);
    expect(await remainingJobs(pod)).toMatchObject([{ status: 'PENDING', attempts: 0 }]);
    expect(pod.eventsOf('target_paused').at(-1)!.reason).toMatch(/certificate has expired/);
  });

  it('does not reconnect if the callback returns equal settings in new objects', async () => {
    let logins = 0;
    const oauthBearerProvider = async () => ({ value: tokenOf(`${(logins++, USER)}`) });
    const settings = (): KafkaSettings => ({
      brokers: [broker.secure],
      ssl: { ca: broker.ca },
      sasl: { mechanism: 'oauthbearer', oauthBearerProvider: () => oauthBearerProvider() },
    });
    const pod = await openPod({ brokers: [], settings });
    for (let n = 0; n < 5; n++) await send(pod, n);
    expect(await countDelivered()).toBe(5);
    expect(logins).toBe(1);
  });

  it('keeps jobs waiting if the settings contain an invalid broker address', async () => {
    const pod = await openPod({ settings: () => ({ brokers: ['nowhere'] }) });
    await send(pod);
    await expectToWait(pod, /settings are invalid: kafka.brokers: expected host:port, got "nowhere"/);
  });
});
