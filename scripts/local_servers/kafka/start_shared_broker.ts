// Starts the shared development broker: Apache Kafka, or kcat's mock broker as a fallback. Each start deletes the old
// data, which avoids crash recovery.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { ensureProgram, programUnavailable } from '../install_with_apt.js';
import type { Provider } from '../servers.types.js';
import { javaUnavailable } from './find_java_and_maven.js';
import { createBrokerConfig, prepareKafka, runBroker } from './run_apache_kafka.js';
import { runMockBroker } from './run_mock_kafka.js';

const DEFAULT_PORT = 9092;

export const apacheKafka: Provider = {
  name: 'Apache Kafka',
  unavailable: javaUnavailable,
  async start({ folder, log }) {
    const java = await prepareKafka(log);
    const home = join(folder, 'kafka');
    rmSync(home, { recursive: true, force: true });
    const { brokers, pid } = await runBroker(await createBrokerConfig(home, DEFAULT_PORT), java, false);
    return { address: brokers, pids: [pid] };
  },
};

export const kafkaMock: Provider = {
  name: "kcat's mock broker",
  unavailable: async () => programUnavailable('kcat'),
  async start({ folder, log }) {
    const command = await ensureProgram('kcat', ['kcat'], log);
    const { brokers, pid } = await runMockBroker(command, join(folder, 'kafka_mock.log'), false);
    return { address: brokers, pids: [pid] };
  },
};
