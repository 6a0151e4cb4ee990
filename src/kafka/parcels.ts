/** Records that one call of the client sends together, in the client's shapes. Pure. */
import type { Message, RecordMetadata } from './kafkajs.js';
import { KafkaNotCovered, type KafkaSendFailure } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';

/** Records of one topic; without a partition the client places them. */
export interface KafkaParcel {
  readonly records: readonly KafkaRecord[];
  readonly partition?: number;
}

/** A parcel after its send: `failure` applies to exactly these records. */
export interface KafkaSent extends KafkaParcel {
  readonly failure?: KafkaSendFailure;
}

export function groupBy<K>(records: readonly KafkaRecord[], of: (record: KafkaRecord) => K): Map<K, KafkaRecord[]> {
  const groups = new Map<K, KafkaRecord[]>();
  for (const record of records) {
    const group = of(record);
    const known = groups.get(group);
    if (known) known.push(record);
    else groups.set(group, [record]);
  }
  return groups;
}

export function toMessages(records: readonly KafkaRecord[], partition: number | undefined): Message[] {
  const to = partition === undefined ? {} : { partition };
  return records.map(({ key, value, headers }) => ({ key, value, headers: { ...headers }, ...to }));
}

/** Throws when the answer is empty: the client may resolve a send although it left a partition out. */
export function assertCovers(answer: readonly RecordMetadata[] | undefined, topic: string): void {
  if (!answer?.some(({ errorCode }) => errorCode === 0)) throw new KafkaNotCovered(`topic ${topic}`);
}
