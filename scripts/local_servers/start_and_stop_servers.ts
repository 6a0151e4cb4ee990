// Starts and stops MongoDB, Kafka and Redis for tests, demos and `npm run services`. `up` reuses running services and
// returns their addresses. A lock ensures that concurrent calls start each service only once.
import { forgetFailures } from './startup_failure_cache.js';
import { findRunningService, ServiceMissingError, start, stop } from './start_stop_one_server.js';
import { CATALOG, SERVICE_NAMES } from './server_definitions.js';
import type { Log, Service, ServiceAddresses, ServiceName } from './servers.types.js';
import { withLock } from './file_lock.js';
import { readRecord, stateFolder } from './running_servers.store.js';

export { ServiceMissingError };
export type { Log, ServiceAddresses, ServiceName };

interface ServicesConfig {
  folder: string;
  env: NodeJS.ProcessEnv;
  catalog: Record<ServiceName, Service>;
}

const defaultConfig = (): ServicesConfig => ({ folder: stateFolder(), env: process.env, catalog: CATALOG });

const fromEnvironment = (service: Service, env: NodeJS.ProcessEnv): string | undefined =>
  env[service.variable] || undefined;

export async function up(
  names: ServiceName[],
  log: Log,
  config: ServicesConfig = defaultConfig(),
): Promise<ServiceAddresses> {
  const addresses: ServiceAddresses = {};
  const wanted = names.map((name) => config.catalog[name]);
  const missing = await collectAddresses(wanted, addresses, config);
  if (missing.length === 0) return addresses;
  await withLock(config.folder, log, async () => {
    // Another process may have started the services while we waited for the lock.
    const stillMissing = await collectAddresses(missing, addresses, config);
    const context = { folder: config.folder, log };
    const results = await Promise.allSettled(
      stillMissing.map(async (service) => (addresses[service.key] = (await start(service, context)).address)),
    );
    throwIfAnyFailed(results);
  });
  return addresses;
}

/** Starts the services like `up`. If this machine cannot run a service, logs that and omits its address. */
export async function upIfAvailable(
  names: ServiceName[],
  log: Log,
  config: ServicesConfig = defaultConfig(),
): Promise<ServiceAddresses> {
  const addresses: ServiceAddresses = {};
  for (const name of names) {
    try {
      Object.assign(addresses, await up([name], log, config));
    } catch (error) {
      if (!(error instanceof ServiceMissingError)) throw error;
      log(error.message);
    }
  }
  return addresses;
}

/** Adds the addresses of configured or running services to `addresses`. Returns the services that must be started. */
async function collectAddresses(
  services: Service[],
  addresses: ServiceAddresses,
  config: ServicesConfig,
): Promise<Service[]> {
  const missing: Service[] = [];
  for (const service of services) {
    const address = fromEnvironment(service, config.env) ?? (await findRunningService(service, config.folder))?.address;
    if (address === undefined) missing.push(service);
    else addresses[service.key] = address;
  }
  return missing;
}

function throwIfAnyFailed(results: PromiseSettledResult<unknown>[]): void {
  const reasons = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as unknown] : []));
  const first = reasons[0];
  if (first === undefined) return;
  if (!reasons.every((reason) => reason instanceof ServiceMissingError)) throw first;
  throw new ServiceMissingError(reasons.map((reason) => reason.message).join('\n'));
}

/**
 * Stops the services that `up` started. Also clears the cached startup failures, so that the next start tries every way
 * to run a service again.
 */
export async function down(names: ServiceName[], log: Log, config: ServicesConfig = defaultConfig()): Promise<void> {
  await withLock(config.folder, log, async () => {
    for (const name of names) {
      const { title } = config.catalog[name];
      log(`${title}: ${(await stop(config.catalog[name], config.folder)) ? 'stopped' : 'was not running'}`);
    }
    forgetFailures(config.folder);
  });
}

export async function status(names: ServiceName[], config: ServicesConfig = defaultConfig()): Promise<string[]> {
  return Promise.all(names.map((name) => statusOf(config.catalog[name], config)));
}

async function statusOf(service: Service, config: ServicesConfig): Promise<string> {
  const given = fromEnvironment(service, config.env);
  if (given !== undefined) return `${service.title}: ${given} (from ${service.variable})`;
  const record = await findRunningService(service, config.folder);
  if (record !== undefined) {
    const pids = record.processes.map(({ pid }) => pid).join(', ');
    return `${service.title}: ${record.provider} at ${record.address} (pid ${pids})`;
  }
  const stale = readRecord(config.folder, service.name) !== undefined;
  return `${service.title}: ${stale ? 'not responding; the next start replaces it' : 'not started'}`;
}

/** Converts service addresses to environment variables such as `MONGO_URI`. */
export function asEnvironment(addresses: ServiceAddresses): Record<string, string> {
  const entries = SERVICE_NAMES.map((name) => [CATALOG[name].variable, addresses[CATALOG[name].key]] as const);
  return Object.fromEntries(entries.filter((entry): entry is [string, string] => entry[1] !== undefined));
}
