/**
 * Which partition a record goes to. Only partitions that the client knows may be chosen: it silently skips the records
 * of any other. It shows them to its partitioner alone, so we ask by a send whose partitioner notes them and throws,
 * before anything is written.
 */
import { kafkajs, type ICustomPartitioner, type PartitionMetadata } from './kafkajs.js';
import type { KafkaRecord } from './kafka.message.js';

/** Stands for a message. Its send always fails, and leaves the answer in `partitions`. */
export class PartitionsQuestion {
  readonly value = '';
  partitions: readonly PartitionMetadata[] | undefined;
}

/** Never change this partitioner: later rows of a key would go to another partition and could overtake earlier ones. */
export const createPartitioner: ICustomPartitioner = () => {
  const pinned = kafkajs().Partitioners.DefaultPartitioner();
  return (args) => {
    if (!(args.message instanceof PartitionsQuestion)) return pinned(args);
    args.message.partitions = args.partitionMetadata;
    throw new Error('asked for the partitions only');
  };
};

export type Place = (record: KafkaRecord) => number;

/** Where the records of a topic go. Those without a key are spread by event over the partitions with a leader. */
export function placeIn(topic: string, partitions: readonly PartitionMetadata[]): Place {
  const pinned = kafkajs().Partitioners.DefaultPartitioner();
  const led = partitions.filter(({ leader }) => leader >= 0);
  const open = led.length > 0 ? led : partitions;
  const slot = (among: readonly PartitionMetadata[], key: string): number =>
    pinned({ topic, partitionMetadata: [...among], message: { key, value: '' } });
  return ({ key, headers }) =>
    key === null ? open[slot(open, headers['event_id'] ?? '')]!.partitionId : slot(partitions, key);
}
