/** The package entry point `sidelane/kafka`. */
import './kafka.dependency_check.js';

export { KafkaModule } from '../kafka/kafka.module.js';
export type { KafkaModuleOptions, KafkaSettings, KafkaTopicOptions } from '../kafka/kafka.options.js';
export { KafkaProducer } from '../kafka/kafka.producer.js';
export { kafkaTargetName } from '../kafka/kafka.target.js';
