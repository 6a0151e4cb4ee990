// The services that development needs. Each service has a list of providers (ways to start it), in order of preference.
import { apacheKafka, kafkaMock } from './kafka/start_shared_broker.js';
import { mongod } from './mongo/start_shared_mongo.js';
import { redisServer } from './redis/start_shared_redis.js';
import type { Service, ServiceName } from './servers.types.js';

export const CATALOG: Record<ServiceName, Service> = {
  mongo: {
    name: 'mongo',
    title: 'MongoDB',
    variable: 'MONGO_URI',
    key: 'mongoUri',
    providers: [mongod],
  },
  kafka: {
    name: 'kafka',
    title: 'Kafka',
    variable: 'KAFKA_BROKERS',
    key: 'kafkaBrokers',
    providers: [apacheKafka, kafkaMock],
  },
  redis: {
    name: 'redis',
    title: 'Redis',
    variable: 'QUEUE_REDIS_URL',
    key: 'redisUrl',
    providers: [redisServer],
  },
};

export const SERVICE_NAMES: ServiceName[] = ['mongo', 'kafka', 'redis'];
