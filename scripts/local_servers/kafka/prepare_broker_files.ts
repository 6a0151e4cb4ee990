// Creates a Kafka broker's properties file and data folder. Formatting the folder takes about a second and does not
// depend on the ports, so it is done once per Kafka version and then copied.
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { LOOPBACK } from '../find_free_port.js';
import { cacheFolder } from '../running_servers.store.js';
import { classpath, KAFKA_VERSION } from './download_kafka_jars.js';

const run = promisify(execFile);

export interface LocalBrokerConfig {
  folder: string;
  port: number;
  controllerPort: number;
  /** Overrides for the default broker properties. */
  properties?: Readonly<Record<string, string | number>>;
}

export const propertiesFile = (folder: string): string => join(folder, 'server.properties');
const dataFolder = (folder: string): string => join(folder, 'data');

/** Configures a single node as both broker and controller, so internal topics have one replica. */
export function writeProperties({ folder, port, controllerPort, properties: overrides }: LocalBrokerConfig): void {
  const properties = {
    'process.roles': 'broker,controller',
    'node.id': 1,
    'controller.quorum.voters': `1@${LOOPBACK}:${controllerPort}`,
    listeners: `PLAINTEXT://${LOOPBACK}:${port},CONTROLLER://${LOOPBACK}:${controllerPort}`,
    'advertised.listeners': `PLAINTEXT://${LOOPBACK}:${port}`,
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT',
    'controller.listener.names': 'CONTROLLER',
    'inter.broker.listener.name': 'PLAINTEXT',
    'log.dirs': dataFolder(folder),
    'num.partitions': 4,
    // As in production, sending to an unknown topic must fail.
    'auto.create.topics.enable': false,
    'offsets.topic.replication.factor': 1,
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.replication.factor': 1,
    'transaction.state.log.min.isr': 1,
    'transaction.state.log.num.partitions': 1,
    'group.initial.rebalance.delay.ms': 0,
    'log.cleaner.dedupe.buffer.size': 2_097_152,
    ...overrides,
  };
  const lines = Object.entries(properties).map(([name, value]) => `${name}=${value}`);
  writeFileSync(propertiesFile(folder), `${lines.join('\n')}\n`);
}

export async function prepareBrokerFiles(config: LocalBrokerConfig, java: string): Promise<void> {
  const { folder } = config;
  mkdirSync(folder, { recursive: true });
  writeProperties(config);
  if (existsSync(join(dataFolder(folder), 'meta.properties'))) return;
  cpSync(await getStorageTemplate(java), dataFolder(folder), { recursive: true });
}

async function getStorageTemplate(java: string): Promise<string> {
  const template = join(cacheFolder(), 'kafka', `formatted-${KAFKA_VERSION}`);
  if (existsSync(template)) return template;
  const tempFolder = mkdtempSync(join(cacheFolder(), 'kafka', 'draft-'));
  try {
    writeProperties({ folder: tempFolder, port: 1, controllerPort: 2 });
    const clusterId = randomBytes(16).toString('base64url');
    const tool = ['-cp', classpath(), 'kafka.tools.StorageTool', 'format'];
    await run(java, [...tool, `--cluster-id=${clusterId}`, '-c', propertiesFile(tempFolder)]);
    if (!existsSync(template)) renameSync(dataFolder(tempFolder), template);
  } finally {
    rmSync(tempFolder, { recursive: true, force: true });
  }
  return template;
}
