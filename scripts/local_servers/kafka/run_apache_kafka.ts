// Starts a single Apache Kafka node (KRaft) on loopback and waits until it is ready.
import { join } from 'node:path';
import { freePort, LOOPBACK } from '../find_free_port.js';
import { launch } from '../launch_process.js';
import type { Log } from '../servers.types.js';
import { ensureJava, ensureMaven } from './find_java_and_maven.js';
import { classpath, fetchJars, haveJars } from './download_kafka_jars.js';
import { prepareBrokerFiles, propertiesFile } from './prepare_broker_files.js';
import type { LocalBrokerConfig } from './prepare_broker_files.js';

const START_TIMEOUT_MS = 60_000;

// These JVM flags favour fast startup and low memory use over throughput.
const JVM = ['-Xms64m', '-Xmx512m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'];
const LOGGER = 'org.slf4j.simpleLogger';
const LOGGING = [`-D${LOGGER}.defaultLogLevel=warn`, `-D${LOGGER}.log.kafka.server.KafkaRaftServer=info`];

export interface RunningBroker extends LocalBrokerConfig {
  brokers: string;
  pid: number;
}

export async function prepareKafka(log: Log): Promise<string> {
  const java = await ensureJava(log);
  if (!haveJars()) await fetchJars(await ensureMaven(log), log);
  return java;
}

export async function createBrokerConfig(folder: string, preferredPort = 0): Promise<LocalBrokerConfig> {
  return { folder, port: await freePort(preferredPort), controllerPort: await freePort() };
}

/** Starts the broker. Reuses the data in its folder, or creates empty storage if there is none. */
export async function runBroker(
  config: LocalBrokerConfig,
  java: string,
  exitWithParent: boolean,
): Promise<RunningBroker> {
  await prepareBrokerFiles(config, java);
  const { pid } = await launch({
    command: java,
    args: [...JVM, ...LOGGING, '-cp', classpath(), 'kafka.Kafka', propertiesFile(config.folder)],
    logFile: join(config.folder, 'kafka.log'),
    ready: /Kafka Server started/,
    deadlineMs: START_TIMEOUT_MS,
    exitWithParent,
  });
  return { ...config, brokers: `${LOOPBACK}:${config.port}`, pid };
}
