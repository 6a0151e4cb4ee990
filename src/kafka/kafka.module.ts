import { ConfigurableModuleBuilder, Module } from '@nestjs/common';
import { KAFKA_CONFIG, resolveKafkaOptions, type KafkaModuleOptions } from './kafka.options.js';
import { KafkaProducer } from './kafka.producer.js';
import { KafkaTargets } from './kafka.target.js';
import { kafkajs } from './kafkajs_loader.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<KafkaModuleOptions>({
  moduleName: 'Kafka',
})
  .setClassMethodName('forRoot')
  .build();

/** Registers Kafka topics as job targets named `kafka:<topic>`. Requires `JobsModule` and the `kafkajs` package. */
@Module({
  providers: [
    {
      provide: KAFKA_CONFIG,
      useFactory: (raw: KafkaModuleOptions) => {
        kafkajs(); // a missing package must fail the boot, not the first send
        return resolveKafkaOptions(raw);
      },
      inject: [MODULE_OPTIONS_TOKEN],
    },
    KafkaProducer,
    KafkaTargets,
  ],
  exports: [KafkaProducer],
})
export class KafkaModule extends ConfigurableModuleClass {}
