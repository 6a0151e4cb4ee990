/**
 * Loads kafkajs, an optional peer dependency, on first use. The root entry point exports the Kafka classes, so their
 * code and type declarations must load even if kafkajs is not installed.
 */
import { loadPackage } from '../common/setup/optional_dependencies.js';
/** @ts-ignore Without kafkajs, the types become `any`. This must be a doc comment to stay in the `.d.ts` file. */
import type * as KafkaJS from 'kafkajs';

export type ClientConfig = KafkaJS.KafkaConfig;
export type ICustomPartitioner = KafkaJS.ICustomPartitioner;
export type ISocketFactory = KafkaJS.ISocketFactory;
export type Message = KafkaJS.Message;
export type OauthbearerProviderResponse = KafkaJS.OauthbearerProviderResponse;
export type PartitionMetadata = KafkaJS.PartitionMetadata;
export type Producer = KafkaJS.Producer;
export type RecordMetadata = KafkaJS.RecordMetadata;
export type SASLOptions = KafkaJS.SASLOptions;

/** Throws `package_missing` if kafkajs is not installed. */
export const kafkajs = (): typeof KafkaJS => loadPackage('kafkajs', 'KafkaModule');
