/**
 * Tests at-least-once delivery with two brokers. One broker accepts records, but resets the connection instead of
 * responding.
 */
import { afterAll, afterEach, beforeEach, expect, it } from '@jest/globals';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { FakeBrokers } from './fake_brokers.js';

const KEYS = ['DO-1', 'DO-2', 'DO-3', 'DO-4', 'DO-5'];
const db = new TestDatabase();
const clock = new FakeClock();
let kafka: FakeBrokers;
let pod: TestPod;

beforeEach(async () => {
  kafka = await FakeBrokers.open(2);
  const topics = [{ event: 'order_changed', default_topic: 'orders', delivery_mode: 'at_least_once' as const }];
  const imports = [KafkaModule.forRoot({ brokers: kafka.brokers, topics, target_topics: '' })];
  pod = await db.pod({ partitions: 1 }, [], clock, { imports });
  await pod.leases.heartbeat();
});
afterEach(async () => {
  await db.reset();
  await kafka.close();
});
afterAll(() => db.drop());

async function enqueueOneOfEachKey(n: number): Promise<void> {
  for (const key of KEYS) await pod.sideEffect.enqueue('kafka:orders', { key, n }, { code: 'order_changed', key });
}

async function runFor30Seconds(): Promise<void> {
  await pod.drain();
  for (let beat = 0; beat < 3; beat++) {
    clock.advance(10_000);
    await pod.leases.heartbeat();
  }
}

it('uses no attempts for the jobs of a failing broker while the other works, and delivers them after it recovers', async () => {
  kafka.faults.set(0, 'reset');
  for (let n = 0; n < 20; n++) {
    await enqueueOneOfEachKey(n);
    await runFor30Seconds();
  }
  const waiting = await pod.jobs.find().toArray();
  expect(waiting.length).toBeGreaterThan(20);
  expect(waiting.filter(({ attempts, status }) => attempts > 0 || status !== 'PENDING')).toEqual([]);
  expect(kafka.accepted.get(1)!.length).toBeGreaterThan(20);
  kafka.faults.clear();
  while ((await pod.jobs.countDocuments()) > 0) await runFor30Seconds();
});
