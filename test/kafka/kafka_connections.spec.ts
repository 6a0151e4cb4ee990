/** Tests the order in which brokers are tried, and when connections are reused or closed. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { KafkaConnection } from '../../src/kafka/kafka.connection.js';
import { classifyKafkaFailure, type KafkaSendFailure } from '../../src/kafka/kafka.errors.js';
import type { KafkaRecord } from '../../src/kafka/kafka.message.js';
import { resolveKafkaOptions, type KafkaConfig } from '../../src/kafka/kafka.options.js';
import { KafkaProducer } from '../../src/kafka/kafka.producer.js';
import { FakeBrokers } from './fake_brokers.js';

const record = (id: string, topic = 'orders', key: string | null = 'DO-1'): KafkaRecord => ({
  topic,
  key,
  value: JSON.stringify(id),
  headers: { event_id: id },
});

/** Accepts connections but never responds, like a frozen broker. */
class UnresponsiveBroker {
  private readonly sockets = new Set<Socket>();
  accepted = 0;
  private readonly server: Server = createServer((socket) => {
    this.accepted++;
    this.sockets.add(socket);
    socket.on('error', () => undefined);
  });

  async open(): Promise<this> {
    await new Promise<void>((resolve) => this.server.listen(0, '127.0.0.1', resolve));
    return this;
  }

  get address(): string {
    return `127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.server.close(resolve));
  }
}

describe('a producer with several brokers', () => {
  let kafka: FakeBrokers;
  let silent: UnresponsiveBroker;
  let producer: KafkaProducer | undefined;

  beforeEach(async () => {
    kafka = await FakeBrokers.open(2);
    silent = await new UnresponsiveBroker().open();
  });

  afterEach(async () => {
    await producer?.onApplicationShutdown();
    await silent.close();
    await kafka.close();
  });

  const config = (brokers: readonly string[], connect_timeout_ms = 6_000): KafkaConfig =>
    resolveKafkaOptions({ brokers, connect_timeout_ms, request_timeout_ms: 5_000, target_topics: '' }, {});
  const failureOf = async (sent: Promise<unknown>): Promise<string> =>
    sent.then(
      () => 'sent',
      (error: unknown) => classifyKafkaFailure(error as KafkaSendFailure),
    );

  it('tries the next broker within the same send if the first does not respond', async () => {
    producer = new KafkaProducer(config([silent.address, ...kafka.brokers]));
    expect(await failureOf(producer.send([record('a')]))).toBe('sent');
    expect(silent.accepted).toBe(1);
  });

  it('starts with the next broker on each new connection', async () => {
    producer = new KafkaProducer(config([silent.address, kafka.brokers[0]!]));
    // Kafka error 20 (too few replicas after the append) leaves the outcome unknown, so the producer reconnects but
    // does not resend.
    kafka.faults.set(0, 20).set(1, 20);
    for (const id of ['a', 'b', 'c']) expect(await failureOf(producer.send([record(id)]))).toBe('unknown');
    expect(silent.accepted).toBe(2); // the first and the third connection tried the unresponsive broker first
  });

  it('rotates the first broker separately for each topic', async () => {
    producer = new KafkaProducer(config([silent.address, kafka.brokers[0]!]));
    kafka.faults.set(0, 20).set(1, 20);
    for (const topic of ['orders', 'invoices', 'orders']) {
      expect(await failureOf(producer.send([record(topic, topic)]))).toBe('unknown');
    }
    expect(silent.accepted).toBe(1);
  });

  it('reports a rejection and keeps the connection if one broker rejects a record while another has not responded', async () => {
    producer = new KafkaProducer(config(kafka.brokers));
    expect(await failureOf(producer.send(['a', 'b'].map((id) => record(id, 'orders', null))))).toBe('sent');
    const before = kafka.connections;
    kafka.faults.set(0, 'mute').set(1, 'mute');
    kafka.refuses = (value) => value === 'large';
    // Records without a key are assigned to partitions round-robin, so these two go to different brokers. One broker
    // never responds to the first record, and the other broker rejects the second.
    const records = ['small', 'large'].map((id) => record(id, 'orders', null));
    expect(await failureOf(producer.send(records))).toBe('answered');
    kafka.faults.clear();
    expect(await failureOf(producer.send([record('c')]))).toBe('sent');
    expect(kafka.connections).toBe(before);
  });

  it('opens no socket after the connection is closed', async () => {
    const connection = new KafkaConnection(config([kafka.brokers[0]!]));
    await connection.close();
    expect(await failureOf(connection.send({ records: [record('a')] }))).toBe('not_sent');
    expect((await connection.groupByPartition([record('b')]))[0]!.failure).toBeDefined();
    expect(kafka.connections).toBe(0);
  });
});
