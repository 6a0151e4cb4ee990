import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import type { Producer } from 'kafkajs';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { ensureProgram } from '../../scripts/local_servers/install_with_apt.js';
import { startKafka, startKafkaMock } from '../../scripts/local_servers/kafka/start_dedicated_broker.js';
import { createTopics } from '../../scripts/local_servers/kafka/kafka_topics.js';
import type { KafkaHandle } from '../../scripts/local_servers/kafka/kafka.types.js';
import { isPortOpen, portOf } from '../../scripts/local_servers/find_free_port.js';
import { processStartTime } from '../../scripts/local_servers/identify_and_signal_process.js';

const client = (brokers: string, requestTimeout = 5_000): Kafka =>
  new Kafka({ brokers: [brokers], logLevel: logLevel.NOTHING, requestTimeout, enforceRequestTimeout: true });

function producer(kafka: Kafka): Producer {
  const createPartitioner = Partitioners.DefaultPartitioner;
  return kafka.producer({ allowAutoTopicCreation: false, createPartitioner, retry: { retries: 0 } });
}

async function consume(kafka: Kafka, topic: string, count: number): Promise<string[]> {
  const consumer = kafka.consumer({ groupId: `reader-${randomUUID()}` });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  const values: string[] = [];
  await new Promise<void>((resolve, reject) => {
    const eachMessage = async ({ message }: { message: { value: Buffer | null } }): Promise<void> => {
      values.push(String(message.value));
      if (values.length === count) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  return values;
}

async function createTopic(kafka: Kafka, topic: string): Promise<void> {
  const admin = kafka.admin();
  await admin.connect();
  await createTopics(admin, [{ topic, numPartitions: 1 }]);
  await admin.disconnect();
}

describe('a dedicated Apache Kafka broker', () => {
  let broker: KafkaHandle;
  let writer: Producer;

  beforeAll(async () => {
    broker = await startKafka();
    const kafka = client(broker.brokers, 5_000);
    await createTopic(kafka, 'orders');
    writer = producer(kafka);
    await writer.connect();
  });

  afterAll(async () => {
    await writer.disconnect();
    await broker.remove();
  });

  const send = (value: string, topic = 'orders') => writer.send({ topic, messages: [{ key: 'a', value }] });

  it('delivers messages in order', async () => {
    await send('1');
    await send('2');
    expect(await consume(client(broker.brokers), 'orders', 2)).toEqual(['1', '2']);
  });

  it('rejects an unknown topic', async () => {
    await expect(send('1', 'misspelt')).rejects.toThrow(/does not host this topic-partition/);
  });

  it('rejects an oversized message', async () => {
    await expect(send('x'.repeat(2_000_000))).rejects.toThrow(/larger than the max message size/);
  });

  it('stops responding while frozen and resumes when thawed', async () => {
    broker.freeze();
    await expect(send('unclear')).rejects.toThrow(/timed out/);
    broker.thaw();
    await send('3');
    // The message that timed out was already in the socket buffer, so the broker stored it after resuming.
    expect(await consume(client(broker.brokers), 'orders', 4)).toEqual(['1', '2', 'unclear', '3']);
  });

  it('cannot be reached when stopped, and serves its data on the same port after a restart', async () => {
    const before = broker.brokers;
    await broker.stop();
    expect(await isPortOpen(portOf(before))).toBe(false);
    await broker.restart();
    expect(broker.brokers).toBe(before);
    const values = await consume(client(broker.brokers), 'orders', 4);
    expect(values).toEqual(['1', '2', 'unclear', '3']);
  });

  it('listens on loopback only', async () => {
    const lsof = await ensureProgram('lsof', ['lsof'], () => undefined);
    const args = ['-a', '-n', '-P', '-p', String(broker.pid), '-iTCP', '-sTCP:LISTEN', '-Fn'];
    const listening = execFileSync(lsof, args, { encoding: 'utf8' }).match(/(?<=^n).+/gm);
    expect(listening).toContain(broker.brokers);
    for (const address of listening!) expect(address).toMatch(/^127\.0\.0\.1:\d+$/);
  });

  it('exits and closes its port when removed', async () => {
    const other = await startKafka();
    const { pid } = other;
    await other.remove();
    expect(processStartTime(pid)).toBeUndefined();
    expect(await isPortOpen(portOf(other.brokers))).toBe(false);
  });
});

describe("kcat's mock broker", () => {
  let broker: KafkaHandle;

  beforeAll(async () => {
    broker = await startKafkaMock();
  });

  afterAll(() => broker.remove());

  it('delivers messages in order', async () => {
    const kafka = client(broker.brokers);
    const writer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, retry: { retries: 3 } });
    await writer.connect();
    await writer.send({ topic: 'orders', messages: ['1', '2'].map((value) => ({ key: 'a', value })) });
    await writer.disconnect();
    expect(await consume(kafka, 'orders', 2)).toEqual(['1', '2']);
  });

  it('throws on restart', async () => {
    await expect(broker.restart()).rejects.toThrow(/cannot be restarted/);
  });
});
