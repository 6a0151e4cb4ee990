// Starts a dedicated Kafka broker that a test or demo can stop, freeze and restart without affecting the shared broker.
// It exits with the process that started it.
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ensureProgram, programUnavailable } from '../install_with_apt.js';
import { terminateProcess, freeze, identifyProcess, signal } from '../identify_and_signal_process.js';
import type { Log, ProcessRecord } from '../servers.types.js';
import { javaUnavailable } from './find_java_and_maven.js';
import { createBrokerConfig, prepareKafka, runBroker } from './run_apache_kafka.js';
import { runMockBroker } from './run_mock_kafka.js';
import type { KafkaHandle } from './kafka.types.js';

const silent: Log = () => undefined;

const newFolder = (): string => mkdtempSync(join(tmpdir(), 'sidelane-kafka-'));

export async function startKafka(log: Log = silent): Promise<KafkaHandle> {
  const missing = await javaUnavailable();
  if (missing !== undefined) throw new Error(`Apache Kafka cannot run here: ${missing}`);
  const java = await prepareKafka(log);
  const folder = newFolder();
  const config = await createBrokerConfig(folder);
  const run = async (): Promise<ProcessRecord> => identifyProcess((await runBroker(config, java, true)).pid);
  return createHandle('Apache Kafka', `127.0.0.1:${config.port}`, folder, await run(), run);
}

export async function startKafkaMock(log: Log = silent): Promise<KafkaHandle> {
  const missing = programUnavailable('kcat');
  if (missing !== undefined) throw new Error(`kcat's mock broker cannot run here: ${missing}`);
  const command = await ensureProgram('kcat', ['kcat'], log);
  const folder = newFolder();
  mkdirSync(folder, { recursive: true });
  const { brokers, pid } = await runMockBroker(command, join(folder, 'kafka_mock.log'), true);
  return createHandle('kcat mock', brokers, folder, identifyProcess(pid), async () => {
    throw new Error("kcat's mock broker cannot be restarted, because it keeps neither its port nor its data");
  });
}

function createHandle(
  kind: KafkaHandle['kind'],
  brokers: string,
  folder: string,
  first: ProcessRecord,
  run: () => Promise<ProcessRecord>,
): KafkaHandle {
  let current = first;
  return {
    kind,
    brokers,
    get pid() {
      return current.pid;
    },
    stop: () => terminateProcess(current),
    async restart() {
      await terminateProcess(current);
      current = await run();
    },
    freeze: () => freeze(current),
    thaw: () => void signal(current, 'SIGCONT'),
    async remove() {
      await terminateProcess(current, 'SIGKILL');
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
