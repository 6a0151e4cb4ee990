/** A leader change or the loss of a broker must neither pause the target nor deliver a record twice. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { machineTimers } from '../../src/common/ports/clock.js';
import { classifyKafkaFailure, type KafkaSendFailure } from '../../src/kafka/kafka.errors.js';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import { resolveKafkaOptions } from '../../src/kafka/kafka.options.js';
import { KafkaProducer } from '../../src/kafka/kafka.producer.js';
import { FakeKafkaCluster } from '../faults/harness/fake_kafka_cluster.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { FakeBrokers } from './fake_brokers.js';

const timeouts = { connect_timeout_ms: 6_000, request_timeout_ms: 5_000 };
const NOT_LEADER = 6;

describe('leader changes', () => {
  const db = new TestDatabase();
  let folder: string;
  let kafka: FakeKafkaCluster;

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'sidelane-leaders-'));
    kafka = await FakeKafkaCluster.open(folder);
  });

  afterEach(async () => {
    await db.reset();
    await kafka.close();
    rmSync(folder, { recursive: true });
  });

  afterAll(() => db.drop());

  const accepted = (): number => kafka.acceptedBy(0, 'orders') + kafka.acceptedBy(1, 'orders');

  async function send(pod: TestPod, from: number): Promise<void> {
    for (let n = from; n < from + 12; n++) {
      const payload = { n: `${n}`, version: n, key: `k${n}` };
      await pod.sideEffect.enqueue('kafka:orders', payload, { code: 'e', key: payload.key, dedupe_key: payload.n });
    }
    await pod.drain();
  }

  const modes = [
    { delivery_mode: 'at_most_once' },
    { delivery_mode: 'at_most_once', max_in_flight: 20 },
    { delivery_mode: 'at_least_once' },
  ] as const;
  const changes: [change: string, cause: () => void][] = [
    ['every leader has moved', () => kafka.moveLeaders()],
    [
      'one broker is down and the other takes over',
      () => {
        kafka.become(0, 'reset');
        kafka.takeOver(1);
      },
    ],
  ];

  describe.each(changes)('when %s', (_, change) => {
    it.each(modes)('delivers each job once without pausing: %o', async (mode) => {
      const topics = [{ event: 'e', default_topic: 'orders', ...mode }];
      const imports = [KafkaModule.forRoot({ brokers: kafka.brokers, topics, target_topics: '', ...timeouts })];
      const pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports });
      await pod.leases.heartbeat();
      await send(pod, 0);
      expect(accepted()).toBe(12);
      change();
      await send(pod, 12);
      expect(await pod.collections.jobs.countDocuments()).toBe(0);
      expect(accepted()).toBe(24);
      expect(pod.events.filter(({ type }) => type === 'target_paused')).toEqual([]);
    });
  });
});

describe('a slow broker', () => {
  const db = new TestDatabase();
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-leaders-'));
  const wallClock = Date.now.bind(Date);
  let kafka: FakeKafkaCluster;
  beforeAll(async () => void (kafka = await FakeKafkaCluster.open(folder)));
  afterAll(async () => {
    Date.now = wallClock;
    await db.drop();
    await kafka.close();
    rmSync(folder, { recursive: true });
  });

  it('gets its full time to respond even if the wall clock jumps by an hour', async () => {
    const topics = [{ event: 'e', default_topic: 'orders' }];
    const imports = [KafkaModule.forRoot({ brokers: kafka.brokers, topics, target_topics: '', ...timeouts })];
    const pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports });
    await pod.leases.heartbeat();
    kafka.lateMs = 500;
    kafka.produceMode = () => {
      Date.now = () => wallClock() + 3_600_000;
      return 'late';
    };
    await pod.sideEffect.enqueue('kafka:orders', { n: '1', version: 1 }, { code: 'e' });
    await pod.drain();
    expect(await pod.jobs.countDocuments()).toBe(0);
    expect(kafka.acceptedBy(0, 'orders') + kafka.acceptedBy(1, 'orders')).toBe(1);
  });
});

describe('producer retries', () => {
  let kafka: FakeBrokers;
  let producer: KafkaProducer;

  beforeEach(async () => {
    kafka = await FakeBrokers.open(1);
  });

  afterEach(async () => {
    jest.restoreAllMocks();
    await producer.onApplicationShutdown();
    await kafka.close();
  });

  async function send(): Promise<string> {
    const { brokers } = kafka;
    producer = new KafkaProducer(resolveKafkaOptions({ brokers, ...timeouts, target_topics: '' }, {}));
    const record = { topic: 'orders', key: 'DO-1', value: '"a"', headers: { event_id: 'a' } };
    return producer.send([record]).then(
      () => 'sent',
      (error: unknown) => classifyKafkaFailure(error as KafkaSendFailure),
    );
  }

  it('does not retry if the broker appended the record before losing leadership', async () => {
    kafka.faults.set(0, 'deposed');
    expect(await send()).toBe('unknown');
    expect(kafka.accepted.get(0)).toEqual(['a']);
    expect(kafka.requests).toHaveLength(1);
  });

  it.each(['mute', 'reset', 7, 10, 20] as const)('does not retry after the broker fault %s', async (fault) => {
    kafka.faults.set(0, fault);
    expect(await send()).not.toBe('sent');
    expect(kafka.requests).toHaveLength(1);
  });

  it('retries only twice if every response is NOT_LEADER', async () => {
    kafka.faults.set(0, NOT_LEADER);
    expect(await send()).toBe('not_sent');
    expect(kafka.requests).toHaveLength(3);
  });

  it('does not retry after the connect deadline, to stay within the timeout of the lane', async () => {
    kafka.faults.set(0, NOT_LEADER);
    const time = jest.spyOn(machineTimers, 'monotonic');
    kafka.refuses = () => {
      time.mockReturnValue(Infinity); // the broker responds after the producer's connect deadline
      return false;
    };
    expect(await send()).toBe('not_sent');
    expect(kafka.requests).toHaveLength(1);
  });
});
