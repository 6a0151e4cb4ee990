import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { classifyKafkaFailure, type KafkaSendFailure } from '../../src/kafka/kafka.errors.js';
import { resolveKafkaOptions } from '../../src/kafka/kafka.options.js';
import { KafkaProducer } from '../../src/kafka/kafka.producer.js';
import { BROKERS, FakeKafkaCluster, type Broker, type ProduceMode } from './harness/fake_kafka_cluster.js';
import { monotonicMs, readEventLogs } from './harness/event_log.js';

const REQUEST_MS = 1_000;
/** The producer's connect timeout. With two brokers, it spends at most half of this time on the first broker. */
const CONNECT_MS = 3_000;
const TOPIC = 'again';
const other = (broker: Broker): Broker => (broker === 0 ? 1 : 0);

describe('FakeKafkaCluster', () => {
  let folder: string;
  let kafka: FakeKafkaCluster;
  let producer: KafkaProducer;
  let sent = 0;

  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'sidelane-stand-in-'));
    kafka = await FakeKafkaCluster.open(folder);
    producer = createProducer(kafka.brokers);
  });
  afterEach(async () => {
    await producer.onApplicationShutdown();
    await kafka.close();
    rmSync(folder, { recursive: true });
  });

  function createProducer(brokers: readonly string[]): KafkaProducer {
    const times = { connect_timeout_ms: CONNECT_MS, request_timeout_ms: REQUEST_MS };
    return new KafkaProducer(resolveKafkaOptions({ brokers, ...times, target_topics: '' }, {}));
  }

  /** Sends one record. Returns `sent`, or the kind of failure that the engine would see. */
  async function send(n: string, key = 'a key'): Promise<string> {
    const value = JSON.stringify({ n, version: 1, key });
    const ended = producer.send([{ topic: TOPIC, key, value, headers: { event_id: `${++sent}` } }]);
    return ended.then(
      () => 'sent',
      (error: unknown) => classifyKafkaFailure(error as KafkaSendFailure),
    );
  }

  /** Returns the event log of accepted records, without timestamps. */
  function readLog(): unknown[] {
    return readEventLogs(folder).map(({ at: _, ...line }) => line);
  }

  const accepted = (n: string, run: number, key = 'a key'): unknown[] => [
    { what: 'start', pod: 'kafka', n, id: n, target: `kafka:${TOPIC}`, key, version: 1, run, attempt: 1 },
    { what: 'end', pod: 'kafka', n, run, result: 'ok' },
  ];

  /**
   * Finds a key whose records go to this broker, by sending records with different keys. These records appear in the
   * event log.
   */
  async function findKeyFor(broker: Broker): Promise<string> {
    for (let nth = 0; ; nth++) {
      const before = kafka.acceptedBy(broker, TOPIC);
      expect(await send('asks for its broker', `key ${nth}`)).toBe('sent');
      if (kafka.acceptedBy(broker, TOPIC) > before) return `key ${nth}`;
    }
  }

  it.each<{ mode: ProduceMode; takes: boolean; ends: string }>([
    { mode: 'normal', takes: true, ends: 'sent' },
    { mode: 'late', takes: true, ends: 'unknown' },
    { mode: 'no_response', takes: true, ends: 'unknown' },
    { mode: 'reset', takes: true, ends: 'unknown' },
    { mode: 'ignore', takes: false, ends: 'unknown' },
    { mode: 'hang_up', takes: false, ends: 'unknown' },
    { mode: 'stale', takes: false, ends: 'not_sent' },
  ])('in mode $mode: accepted is $takes and the send result is $ends', async ({ mode, takes, ends }) => {
    kafka.produceMode = () => mode;
    kafka.lateMs = 15 * REQUEST_MS;
    expect(await send('a')).toBe(ends);
    expect(readLog()).toEqual(takes ? accepted('a', 1) : []);
    // The producer retries twice if it is certain that nothing was written.
    expect(kafka.countRequests(mode, TOPIC)).toBe(ends === 'not_sent' ? 3 : 1);
    expect(kafka.countRequests(mode, 'once')).toBe(0);
    kafka.heal();
    expect(await send('b')).toBe('sent');
    expect(readLog()).toEqual([...(takes ? accepted('a', 1) : []), ...accepted('b', takes ? 2 : 1)]);
  });

  it('rejects records at the old leader after a leader change, and the client retries', async () => {
    expect(await send('a')).toBe('sent');
    kafka.moveLeaders();
    expect(await send('b')).toBe('sent');
    expect(kafka.countRequests('normal', TOPIC)).toBe(3);
    expect(readLog()).toEqual([...accepted('a', 1), ...accepted('b', 2)]);
  });

  it.each(BROKERS)('accepts records only at the other broker while broker %s drops all traffic', async (silent) => {
    const [affectedKey, otherKey] = [await findKeyFor(silent), await findKeyFor(other(silent))];
    const [before, connections] = [readLog().length, kafka.connections(silent)];
    kafka.become(silent, 'hole');
    await replaceProducer();
    // The client learns of this broker from the metadata and writes the record without a handshake. So it does not
    // notice that the broker is silent until after the write, and the outcome is unknown.
    expect(await send('a', affectedKey)).toBe('unknown');
    expect(kafka.connections(silent)).toBeGreaterThan(connections);
    expect(await send('b', otherKey)).toBe('sent'); // The reconnect starts with the other bootstrap broker.
    expect(readLog().length).toBe(before + 2);
    kafka.heal();
    expect(await send('c', affectedKey)).toBe('sent');
  });

  it.each(BROKERS)(
    'accepts the records of broker %s, which is down, only after the other broker takes over',
    async (gone) => {
      const [affectedKey, otherKey] = [await findKeyFor(gone), await findKeyFor(other(gone))];
      const [before, connections] = [readLog().length, kafka.connections(gone)];
      kafka.become(gone, 'reset');
      await replaceProducer();
      expect(await send('a', affectedKey)).toBe('not_sent');
      expect(await send('b', otherKey)).toBe('sent');
      expect(kafka.connections(gone)).toBe(connections);
      expect(readLog().length).toBe(before + 2);
      kafka.takeOver(other(gone));
      await replaceProducer();
      expect(await send('c', affectedKey)).toBe('sent');
      const taken = kafka.acceptedBy(gone, TOPIC);
      kafka.heal();
      await replaceProducer();
      expect(await send('d', affectedKey)).toBe('sent');
      expect(kafka.acceptedBy(gone, TOPIC)).toBe(taken + 1);
    },
  );

  it.each(['hole', 'reset'] as const)('accepts nothing while both brokers are unavailable (%s)', async (network) => {
    for (const broker of BROKERS) kafka.become(broker, network);
    expect(await send('a')).toBe('not_sent');
    expect(readLog()).toEqual([]);
    kafka.heal();
    expect(await send('b')).toBe('sent');
  });

  it('delays both requests and responses', async () => {
    expect(await send('a')).toBe('sent');
    for (const broker of BROKERS) kafka.become(broker, 'delay', 25);
    const startedAt = monotonicMs();
    expect(await send('b')).toBe('sent');
    expect(monotonicMs() - startedAt).toBeGreaterThan(45);
    expect(readLog()).toEqual([...accepted('a', 1), ...accepted('b', 2)]);
  });

  it('resets the connections of one broker and accepts new ones', async () => {
    const key = await findKeyFor(0);
    const before = kafka.connections(0);
    kafka.cut(0);
    await replaceProducer();
    expect(await send('a', key)).toBe('sent');
    expect(kafka.connections(0)).toBeGreaterThan(before);
  });

  /** Creates a new producer. The old producer may not have noticed yet that its connections were reset. */
  async function replaceProducer(): Promise<void> {
    await producer.onApplicationShutdown();
    producer = createProducer(kafka.brokers);
  }
});
