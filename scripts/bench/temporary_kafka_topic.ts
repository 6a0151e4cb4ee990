// A temporary Kafka topic with four partitions, and the plain producer that the baselines use.
import { Kafka, Partitioners, logLevel, type Message, type Producer } from 'kafkajs';
import { randomUUID } from 'node:crypto';
import { createTopics } from '../local_servers/kafka/kafka_topics.js';

export class BenchTopic {
  readonly name = `bench-${randomUUID().slice(0, 8)}`;
  /** The number of `send` calls. */
  sends = 0;
  private readonly kafka: Kafka;
  private readonly producer: Producer;

  private constructor(brokers: string) {
    this.kafka = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.NOTHING });
    this.producer = this.kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  }

  static async create(brokers: string): Promise<BenchTopic> {
    const topic = new BenchTopic(brokers);
    const admin = topic.kafka.admin();
    await admin.connect();
    await createTopics(admin, [{ topic: topic.name, numPartitions: 4 }]);
    await admin.disconnect();
    await topic.producer.connect();
    return topic;
  }

  /** Sends all messages in one producer call. */
  async send(messages: Message[]): Promise<void> {
    this.sends++;
    await this.producer.send({ topic: this.name, acks: -1, messages });
  }

  async remove(): Promise<void> {
    await this.producer.disconnect();
    const admin = this.kafka.admin();
    await admin.connect();
    await admin.deleteTopics({ topics: [this.name] }).catch(() => undefined);
    await admin.disconnect();
  }
}
