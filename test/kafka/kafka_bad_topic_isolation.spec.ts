/** A missing, unauthorized or invalid topic must not affect other topics. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { classifyKafkaFailure, type KafkaSendFailure } from '../../src/kafka/kafka.errors.js';
import type { KafkaRecord } from '../../src/kafka/kafka.message.js';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import { resolveKafkaOptions } from '../../src/kafka/kafka.options.js';
import { KafkaProducer } from '../../src/kafka/kafka.producer.js';
import { toLogLines } from '../../src/jobs/observability/event_logger.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase } from '../support/test_pod.js';
import { FakeBrokers } from './fake_brokers.js';

/** The error code in the metadata response, and the expected failure class for the records of that topic. */
const BAD_TOPICS: [what: string, code: number, expected: string][] = [
  ['does not exist', 3, 'not_sent'],
  ['has an invalid name', 17, 'answered'],
  ['is unauthorized', 29, 'answered'],
];

const record = (topic: string, id: string): KafkaRecord => {
  return { topic, key: id, value: JSON.stringify(id), headers: { event_id: id } };
};

describe('when a topic', () => {
  const db = new TestDatabase();
  let kafka: FakeBrokers;

  beforeEach(async () => {
    kafka = await FakeBrokers.open(2);
  });

  afterEach(async () => {
    await db.reset();
    await kafka.close();
  });

  afterAll(() => db.drop());

  const timeouts = { connect_timeout_ms: 6_000, request_timeout_ms: 6_000 };
  const failureOf = async (sent: Promise<unknown>): Promise<string> =>
    sent.then(
      () => 'sent',
      (error: unknown) => classifyKafkaFailure(error as KafkaSendFailure),
    );

  it('does not exist, pauses its target and logs how to create it', async () => {
    kafka.topicErrors.set('bad', 3);
    const topics = [{ event: 'bad', default_topic: 'bad' }];
    const imports = [KafkaModule.forRoot({ brokers: kafka.brokers, topics, target_topics: '', ...timeouts })];
    const pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports });
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue('kafka:bad', 1, { code: 'bad', key: '1' });
    await pod.drain();
    const [line] = pod.eventsOf('target_paused').flatMap(toLogLines);
    expect(line?.line['reason']).toContain(
      `topic bad does not exist, and Sidelane does not create topics. Run: kafka-topics.sh --bootstrap-server ${kafka.brokers[0]!} --create --topic bad`,
    );
  });

  describe.each(BAD_TOPICS)('%s (%d)', (_, code, expected) => {
    it.each(['new', 'warm'])('a %s producer still delivers to other topics', async (state) => {
      kafka.topicErrors.set('bad', code);
      const producer = new KafkaProducer(resolveKafkaOptions({ brokers: kafka.brokers, ...timeouts }, {}));
      try {
        if (state === 'warm') await producer.send([record('good', 'first')]);
        for (const round of [1, 2, 3]) {
          const sends = [1, 2, 3, 4].map((n) => failureOf(producer.send([record('good', `${round}.${n}`)])));
          const bad = failureOf(producer.send([record('bad', `bad ${round}`)]));
          expect(await Promise.all(sends)).toEqual(['sent', 'sent', 'sent', 'sent']);
          expect(await bad).toBe(expected);
        }
      } finally {
        await producer.onApplicationShutdown();
      }
    });

    it.each(['at_most_once', 'at_least_once'] as const)(
      'the jobs of other targets are delivered (%s)',
      async (delivery_mode) => {
        kafka.topicErrors.set('bad', code);
        const topics = ['good', 'bad'].map((topic) => ({ event: topic, default_topic: topic, delivery_mode }));
        const imports = [KafkaModule.forRoot({ brokers: kafka.brokers, topics, target_topics: '', ...timeouts })];
        const pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports });
        await pod.leases.heartbeat();
        for (let n = 0; n < 10; n++) {
          for (const code of ['bad', 'good']) {
            await pod.sideEffect.enqueue(`kafka:${code}`, n, { code, key: `${n}`, dedupe_key: `${code} ${n}` });
          }
        }
        await pod.drain();
        expect(await pod.collections.jobs.countDocuments({ code: 'good' })).toBe(0);
        expect(await pod.collections.jobs.countDocuments({ code: 'bad', status: 'PENDING' })).toBe(10);
        expect([...kafka.accepted.values()].flat()).toHaveLength(10);
      },
    );

    it('the other jobs in the same at-least-once batch are delivered', async () => {
      kafka.topicErrors.set('bad', code);
      const topics = ['good', 'bad'].map((event) => ({
        event,
        default_topic: 'good',
        delivery_mode: 'at_least_once' as const,
      }));
      const settings = () => ({ topic_names: { bad: 'bad' } });
      const options = { brokers: kafka.brokers, topics, target_topics: '', settings, ...timeouts };
      const pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports: [KafkaModule.forRoot(options)] });
      await pod.leases.heartbeat();
      for (const [n, code] of ['good', 'bad', 'good', 'bad', 'good'].entries()) {
        await pod.sideEffect.enqueue('kafka:good', n, { code, key: `${n}`, dedupe_key: `${n}` });
      }
      await pod.drain();
      expect(await pod.collections.jobs.distinct('code')).toEqual(['bad']);
      expect([...kafka.accepted.values()].flat().sort((a, b) => Number(a) - Number(b))).toEqual([0, 2, 4]);
    });
  });
});
