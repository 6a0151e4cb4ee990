// Creates the sample application's Kafka topics and consumes them.
import { Kafka, logLevel } from 'kafkajs';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { startKafka } from '../local_servers/kafka/start_dedicated_broker.js';
import { createTopics } from '../local_servers/kafka/kafka_topics.js';
import type { Log } from '../local_servers/start_and_stop_servers.js';
import { parseArrival, TOPICS, type OnArrival, type Receiver } from './receiver_interface.js';

/** Starts a dedicated broker, so that the demo can freeze it without affecting other processes. */
export async function startKafkaReceiver(onArrival: OnArrival, log: Log): Promise<Receiver> {
  const broker = await startKafka(log);
  const consumer = await consumeTopics(broker.brokers, onArrival).catch(async (error: unknown) => {
    await broker.remove();
    throw error;
  });
  return {
    ...consumer,
    async freeze(ms): Promise<void> {
      broker.freeze();
      await sleep(ms);
      broker.thaw();
    },
    async stop(): Promise<void> {
      await consumer.stop();
      await broker.remove();
    },
  };
}

/** Starts a Kafka consumer. It calls `onArrival` for every event that is produced after this function resolves. */
export async function consumeTopics(brokers: string, onArrival: OnArrival): Promise<Receiver> {
  const kafka = new Kafka({ brokers: brokers.split(',').map((broker) => broker.trim()), logLevel: logLevel.NOTHING });
  await createMissingTopics(kafka);
  const consumer = kafka.consumer({
    groupId: `sidelane-sample-${randomUUID()}`,
    sessionTimeout: 60_000,
    maxWaitTimeInMs: 500,
    retry: { retries: 50, maxRetryTime: 2_000 },
  });
  await consumer.connect();
  await consumer.subscribe({ topics: TOPICS });
  // Wait for the first fetch, which determines the consumer's starting offsets.
  const fetched = new Promise((resolve) => consumer.on(consumer.events.FETCH, resolve));
  await consumer.run({
    eachMessage: async ({ topic, message }) => {
      const arrival = parseArrival(topic, String(message.value));
      if (arrival) onArrival(arrival);
    },
  });
  await fetched;
  return { kind: 'kafka', env: { KAFKA_BROKERS: brokers, EVENTS_URL: '' }, stop: () => consumer.disconnect() };
}

async function createMissingTopics(kafka: Kafka): Promise<void> {
  const admin = kafka.admin();
  try {
    await admin.connect();
    const existing = await admin.listTopics();
    const topics = TOPICS.filter((topic) => !existing.includes(topic)).map((topic) => ({ topic, numPartitions: 4 }));
    if (topics.length > 0) await createTopics(admin, topics);
  } finally {
    await admin.disconnect();
  }
}
