// Starts and stops one development service. Tries each provider (a way to start the service) in order. If none works,
// reports why each one failed. Only processes recorded in the state folder are reused or stopped.
import { rememberFailures, recentFailure } from './startup_failure_cache.js';
import { isPortOpen, portOf } from './find_free_port.js';
import { terminateProcess, isAlive, identifyProcess, signal } from './identify_and_signal_process.js';
import type { ProcessRecord, Provider, Service, ServiceRecord, ProviderContext } from './servers.types.js';
import { readRecord, removeRecord, writeRecord } from './running_servers.store.js';

export class ServiceMissingError extends Error {
  override name = 'ServiceMissingError';
}

/** Returns the service's record if its processes are alive and its port is open. */
export async function findRunningService(service: Service, folder: string): Promise<ServiceRecord | undefined> {
  const record = readRecord(folder, service.name);
  if (record === undefined || !record.processes.every(isAlive)) return undefined;
  // Another Git checkout may have started the service in a way (`provider`) that this version of the code does not
  // know.
  if (!service.providers.some(({ name }) => name === record.provider)) return undefined;
  // A test that was killed may have left the service frozen.
  for (const process of record.processes) signal(process, 'SIGCONT');
  return (await isPortOpen(portOf(record.address))) ? record : undefined;
}

export async function start(service: Service, context: ProviderContext): Promise<ServiceRecord> {
  await stopAll(readRecord(context.folder, service.name)?.processes ?? []);
  removeRecord(context.folder, service.name);
  const failures = new Map<string, string>();
  const newFailures = new Map<string, string>();
  for (const provider of service.providers) {
    const remembered = recentFailure(context.folder, provider.name);
    const outcome = remembered ?? (await tryProvider(service, provider, context));
    if (typeof outcome !== 'string') {
      rememberFailures(context.folder, newFailures);
      return outcome;
    }
    failures.set(provider.name, outcome);
    if (remembered === undefined) newFailures.set(provider.name, outcome);
  }
  const reasons = [...failures].map(([name, reason]) => `${name}: ${reason}`).join('; ');
  throw new ServiceMissingError(`${service.title} is missing: set ${service.variable} to use your own (${reasons})`);
}

/** Returns the record of the started service, or the reason why it failed to start. */
async function tryProvider(
  service: Service,
  provider: Provider,
  context: ProviderContext,
): Promise<ServiceRecord | string> {
  try {
    const unavailable = await provider.unavailable(context);
    if (unavailable !== undefined) return unavailable;
    const began = performance.now();
    const { address, pids } = await provider.start(context);
    const record: ServiceRecord = { provider: provider.name, address, processes: pids.map(identifyProcess) };
    writeRecord(context.folder, service.name, record);
    context.log(`${service.title}: ${provider.name} at ${address}, ${seconds(began)} s`);
    return record;
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    context.log(`${service.title}: ${provider.name} did not start: ${reason}`);
    return reason;
  }
}

const seconds = (began: number): string => ((performance.now() - began) / 1000).toFixed(1);

/** Stops the recorded processes. Returns true if any of them was running. */
export async function stop(service: Service, folder: string): Promise<boolean> {
  const record = readRecord(folder, service.name);
  if (record === undefined) return false;
  const wasRunning = record.processes.some(isAlive);
  await stopAll(record.processes);
  removeRecord(folder, service.name);
  return wasRunning;
}

/** Stops the processes one after another. If process A depends on process B, the list must have A before B. */
async function stopAll(processes: ProcessRecord[]): Promise<void> {
  for (const process of processes) await terminateProcess(process, 'SIGINT');
}
