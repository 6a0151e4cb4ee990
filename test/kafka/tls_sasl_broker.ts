/**
 * Starts a real Kafka broker with three listeners:
 * - TLS and SASL
 * - TLS and SASL, with an expired certificate
 * - plaintext, for the test's admin client
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { createBrokerConfig, prepareKafka, runBroker } from '../../scripts/local_servers/kafka/run_apache_kafka.js';
import { classpath } from '../../scripts/local_servers/kafka/download_kafka_jars.js';
import { propertiesFile, writeProperties } from '../../scripts/local_servers/kafka/prepare_broker_files.js';
import { freePort } from '../../scripts/local_servers/find_free_port.js';
import { terminateProcess, identifyProcess } from '../../scripts/local_servers/identify_and_signal_process.js';

const run = promisify(execFile);
const SECURITY = 'org.apache.kafka.common.security';

export const USER = 'pod';
export const PASSWORD = 'right';

export interface SecuredBroker {
  /** The address of the listener without TLS or SASL. */
  plain: string;
  secure: string;
  /** Like `secure`, but with an expired certificate. */
  expired: string;
  /** The certificate of the CA that signed both broker certificates. */
  ca: string;
  remove(): Promise<void>;
}

export async function startSecuredBroker(): Promise<SecuredBroker> {
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-secured-'));
  const java = await prepareKafka(() => undefined);
  const layout = await createBrokerConfig(join(folder, 'broker'));
  const ports = { secure: await freePort(), expired: await freePort() };
  const certificates = await makeCertificates(folder);
  const secured = { ...layout, properties: propertiesOf(layout, ports, certificates) };
  mkdirSync(layout.folder);
  writeProperties(secured);
  // SCRAM credentials are stored in the cluster metadata, so they are added when the storage is formatted.
  const users = ['SCRAM-SHA-256', 'SCRAM-SHA-512'].flatMap((mechanism) => [
    '--add-scram',
    `${mechanism}=[name=${USER},password=${PASSWORD}]`,
  ]);
  const format = ['-cp', classpath(), 'kafka.tools.StorageTool', 'format', '-c', propertiesFile(layout.folder)];
  await run(java, [...format, `--cluster-id=${randomBytes(16).toString('base64url')}`, ...users]);
  const broker = identifyProcess((await runBroker(secured, java, true)).pid);
  return {
    plain: `127.0.0.1:${layout.port}`,
    secure: `127.0.0.1:${ports.secure}`,
    expired: `127.0.0.1:${ports.expired}`,
    ca: readFileSync(join(folder, 'ca.pem'), 'utf8'),
    async remove() {
      await terminateProcess(broker, 'SIGKILL');
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

type Ports = Record<'secure' | 'expired', number>;
type Certificates = Record<keyof Ports, string>;

function propertiesOf(
  { port, controllerPort }: { port: number; controllerPort: number },
  ports: Ports,
  certificates: Certificates,
): Record<string, string> {
  const open = [`PLAINTEXT://127.0.0.1:${port}`];
  for (const [name, at] of Object.entries(ports)) open.push(`${name.toUpperCase()}://127.0.0.1:${at}`);
  const properties: Record<string, string> = {
    listeners: [...open, `CONTROLLER://127.0.0.1:${controllerPort}`].join(','),
    'advertised.listeners': open.join(','),
    'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_SSL,EXPIRED:SASL_SSL',
    'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER',
  };
  for (const name of ['secure', 'expired'] as const) {
    const listener = `listener.name.${name}`;
    properties[`${listener}.ssl.keystore.type`] = 'PEM';
    properties[`${listener}.ssl.keystore.location`] = certificates[name];
    const logins = {
      plain: `plain.PlainLoginModule required user_${USER}="${PASSWORD}"`,
      'scram-sha-256': 'scram.ScramLoginModule required',
      'scram-sha-512': 'scram.ScramLoginModule required',
      oauthbearer: `oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="${USER}"`,
    };
    for (const [mechanism, login] of Object.entries(logins)) {
      properties[`${listener}.${mechanism}.sasl.jaas.config`] = `${SECURITY}.${login};`;
    }
  }
  return properties;
}

/** Creates PEM files with a key and certificate for 127.0.0.1, signed by a test CA (`ca.pem`). */
async function makeCertificates(folder: string): Promise<Certificates> {
  const openssl = (...args: string[]) => run('openssl', args, { cwd: folder });
  const newKey = ['-newkey', 'rsa:2048', '-nodes'];
  await openssl(
    'req',
    '-x509',
    ...newKey,
    '-keyout',
    'ca.key',
    '-out',
    'ca.pem',
    '-days',
    '2',
    '-subj',
    '/CN=authority',
  );
  await openssl('req', ...newKey, '-keyout', 'broker.key', '-out', 'broker.csr', '-subj', '/CN=broker');
  writeFileSync(join(folder, 'names'), 'subjectAltName=IP:127.0.0.1');
  const files = { secure: join(folder, 'secure.pem'), expired: join(folder, 'expired.pem') };
  const signed = ['-CA', 'ca.pem', '-CAkey', 'ca.key', '-CAcreateserial', '-extfile', 'names'];
  for (const [name, days] of [
    ['secure', '2'],
    ['expired', '-1'],
  ] as const) {
    await openssl('x509', '-req', '-in', 'broker.csr', ...signed, '-days', days, '-out', 'broker.pem');
    const parts = ['broker.key', 'broker.pem'].map((file) => readFileSync(join(folder, file), 'utf8'));
    writeFileSync(files[name], parts.join(''));
  }
  return files;
}
