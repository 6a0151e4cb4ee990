/** At-most-once delivery with `max_in_flight: 20`, from the database through the fast lane to fake brokers. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { FakeBrokers } from './fake_brokers.js';

const T = 'kafka:orders';
const KEYS = ['DO-1', 'DO-2', 'DO-3', 'DO-4', 'DO-5'];

describe('an at-most-once target with twenty jobs in flight', () => {
  const db = new TestDatabase();
  let kafka: FakeBrokers;
  let pod: TestPod;

  beforeEach(async () => {
    kafka = await FakeBrokers.open(2);
    const topics = [{ event: 'order_changed', default_topic: 'orders', max_in_flight: 20 }];
    const { brokers } = kafka;
    const timeouts = { connect_timeout_ms: 6_000, request_timeout_ms: 5_000 };
    const imports = [KafkaModule.forRoot({ brokers, topics, target_topics: '', ...timeouts })];
    pod = await db.pod({ partitions: 1 }, [], new FakeClock(), { imports });
    await pod.leases.heartbeat();
  });

  afterEach(async () => {
    await db.reset();
    await kafka.close();
  });

  afterAll(() => db.drop());

  /** Enqueues `count` jobs that take turns among five ordering keys: job `n` gets `KEYS[n % 5]`. */
  async function enqueue(count: number): Promise<void> {
    for (let n = 0; n < count; n++) {
      const order = { key: KEYS[n % KEYS.length]!, version: n };
      await pod.sideEffect.enqueue(T, { n, ...order }, { code: 'order_changed', dedupe_key: String(n), ...order });
    }
  }

  interface Sent {
    n: number;
    key: string;
  }
  const accepted = (partition: number): Sent[] => (kafka.accepted.get(partition) ?? []) as Sent[];
  const all = (): Sent[] => [...accepted(0), ...accepted(1)];
  const numbers = (sent: readonly Sent[]): number[] => sent.map(({ n }) => n).sort((a, b) => a - b);
  const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
  const remainingJobs = () => pod.collections.jobs.find().sort({ version: 1 }).toArray();

  function expectOrder(): void {
    for (const key of KEYS) {
      const own = all().filter((record) => record.key === key);
      expect(own.map(({ n }) => n)).toEqual(numbers(own));
    }
  }

  it('batches jobs by partition and keeps every key in order', async () => {
    await enqueue(40);
    await pod.drain();
    expect(await remainingJobs()).toEqual([]);
    expect(numbers(all())).toEqual(upTo(40));
    expectOrder();
    expect(kafka.requests.length).toBeLessThanOrEqual(6);
    expect(kafka.requests.every((partitions) => partitions.length === 1)).toBe(true);
  });

  it('counts an attempt only for the rejected job, and delivers the others once and in order', async () => {
    kafka.refuses = (value) => (value as Sent).n === 7;
    await enqueue(20);
    await pod.drain();
    const blocked = [12, 17]; // later jobs with the same key as job 7
    expect(await remainingJobs()).toMatchObject([
      { version: 7, attempts: 1, status: 'PENDING' },
      ...blocked.map((version) => ({ version, attempts: 0, status: 'PENDING' })),
    ]);
    expect(numbers(all())).toEqual(upTo(20).filter((n) => n !== 7 && !blocked.includes(n)));
    expectOrder();
  });

  it('makes only the jobs with an unknown outcome DEAD', async () => {
    await enqueue(20);
    kafka.faults.set(1, 'mute');
    await pod.drain();
    kafka.faults.clear();
    const jobs = await remainingJobs();
    const dead = jobs.filter(({ status }) => status === 'DEAD').map(({ version }) => version);
    expect(dead).toEqual(numbers(accepted(1)));
    expect(dead.length).toBeGreaterThan(0);
    expect(jobs.length).toBe(dead.length);
    expect(numbers(all())).toEqual(upTo(20));
  });

  it('keeps only the unsent jobs waiting, without using an attempt', async () => {
    await enqueue(20);
    kafka.faults.set(1, 6);
    await pod.drain();
    const jobs = await remainingJobs();
    expect(jobs.every(({ status, attempts }) => status === 'PENDING' && attempts === 0)).toBe(true);
    expect([...numbers(accepted(0)), ...jobs.map(({ version }) => version)].sort((a, b) => a - b)).toEqual(upTo(20));
    expect(accepted(0).length * jobs.length).toBeGreaterThan(0);
    expect(accepted(1)).toEqual([]);
  });
});
