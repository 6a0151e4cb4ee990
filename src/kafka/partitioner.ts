/**
 * Chooses the Kafka partition of a record. The kafkajs client must already know the chosen partition, because it
 * silently skips records for unknown partitions.
 *
 * kafkajs passes its partition list only to the partitioner. To read that list, we send a dummy message. Our
 * partitioner saves the list and throws before anything is written.
 */
import { kafkajs, type ICustomPartitioner, type PartitionMetadata } from './kafkajs_loader.js';
import type { KafkaRecord } from './kafka.message.js';

/** A dummy message. The partitioner stores the topic's partition list in `partitions`, and then aborts the send. */
export class MetadataProbe {
  readonly value = '';
  partitions: readonly PartitionMetadata[] | undefined;
}

/**
 * Passes every message except `MetadataProbe` to the default partitioner of kafkajs. Never switch to another algorithm:
 * a key would move to another Kafka partition, and its new records could overtake its older records.
 */
export const createPartitioner: ICustomPartitioner = () => {
  const defaultPartitioner = kafkajs().Partitioners.DefaultPartitioner();
  return (args) => {
    if (!(args.message instanceof MetadataProbe)) return defaultPartitioner(args);
    args.message.partitions = args.partitionMetadata;
    throw new Error('send aborted on purpose after reading the partition metadata');
  };
};

export type RecordPartitioner = (record: KafkaRecord) => number;

/**
 * Returns a function that chooses a record's Kafka partition by its key. Records without a key are spread by `event_id`
 * over the partitions that have a leader.
 */
export function createRecordPartitioner(topic: string, partitions: readonly PartitionMetadata[]): RecordPartitioner {
  const defaultPartitioner = kafkajs().Partitioners.DefaultPartitioner();
  const withLeader = partitions.filter(({ leader }) => leader >= 0);
  const available = withLeader.length > 0 ? withLeader : partitions;
  const choose = (candidates: readonly PartitionMetadata[], key: string): number =>
    defaultPartitioner({ topic, partitionMetadata: [...candidates], message: { key, value: '' } });
  return ({ key, headers }) =>
    key === null ? available[choose(available, headers['event_id'] ?? '')]!.partitionId : choose(partitions, key);
}
