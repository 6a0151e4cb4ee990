// The programs and services that some test suites need besides MongoDB. Each function installs or starts one of them,
// and throws if that is not possible on this machine.
import { spawnSync } from 'node:child_process';
import { findBrowser } from '../local_servers/find_browser.js';
import { ensureProgram } from '../local_servers/install_with_apt.js';
import { prepareKafka } from '../local_servers/kafka/run_apache_kafka.js';
import { asEnvironment, up, type ServiceName } from '../local_servers/start_and_stop_servers.js';

/** Puts the service's address into this process's environment, which the suites inherit. */
export async function startService(name: ServiceName): Promise<void> {
  Object.assign(process.env, asEnvironment(await up([name], console.log)));
}

export const REQUIREMENTS = {
  async Kafka(): Promise<void> {
    if (!process.env['KAFKA_BROKERS']) await prepareKafka(console.log); // kcat's mock broker is not enough
    await startService('kafka');
  },
  /** For suites that stop or freeze their broker. */
  'a local Kafka': (): Promise<string> => prepareKafka(console.log),
  kcat: (): Promise<string> => ensureProgram('kcat', ['kcat'], console.log),
  async Redis(): Promise<void> {
    // The program is needed even if Redis is already running, because some suites start their own Redis server.
    await ensureProgram('redis-server', ['redis-server'], console.log);
    await startService('redis');
  },
  'a browser': (): Promise<string> => findBrowser(console.log),
  async 'the git history'(): Promise<void> {
    if (spawnSync('git', ['cat-file', '-e', '3b865df']).status !== 0)
      throw new Error('commit 3b865df not found; try `git fetch --unshallow`');
  },
} as const;

export type Requirement = keyof typeof REQUIREMENTS;
