/** Groups records into batches, one per kafkajs call, and converts them to kafkajs messages. */
import type { Message, RecordMetadata } from './kafkajs_loader.js';
import { KafkaNotCovered, type KafkaSendFailure } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';

/** A batch of records for one topic. If `partition` is absent, kafkajs chooses the partitions. */
export interface KafkaParcel {
  readonly records: readonly KafkaRecord[];
  readonly partition?: number;
}

/** A batch and the outcome of its send. If `failure` is set, it applies to every record in this batch. */
export interface KafkaSent extends KafkaParcel {
  readonly failure?: KafkaSendFailure;
}

export function groupBy<K>(records: readonly KafkaRecord[], keyOf: (record: KafkaRecord) => K): Map<K, KafkaRecord[]> {
  const groups = new Map<K, KafkaRecord[]>();
  for (const record of records) {
    const group = keyOf(record);
    const existing = groups.get(group);
    if (existing) existing.push(record);
    else groups.set(group, [record]);
  }
  return groups;
}

export function toMessages(records: readonly KafkaRecord[], partition: number | undefined): Message[] {
  const to = partition === undefined ? {} : { partition };
  return records.map(({ key, value, headers }) => ({ key, value, headers: { ...headers }, ...to }));
}

/** Throws if no partition was acknowledged: kafkajs can resolve a send even though it skipped a partition. */
export function assertAcknowledged(response: readonly RecordMetadata[] | undefined, topic: string): void {
  if (!response?.some(({ errorCode }) => errorCode === 0)) throw new KafkaNotCovered(`topic ${topic}`);
}
