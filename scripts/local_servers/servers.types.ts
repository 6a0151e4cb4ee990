// Shared types of the development services.

export type ServiceName = 'mongo' | 'kafka' | 'redis';

export type Log = (line: string) => void;

export interface ServiceAddresses {
  mongoUri?: string;
  kafkaBrokers?: string;
  redisUrl?: string;
}

/**
 * A process that we started. `birth` is its start time, which distinguishes it from a later process with the same pid.
 */
export interface ProcessRecord {
  pid: number;
  birth: string;
}

export interface ServiceRecord {
  provider: string;
  address: string;
  processes: ProcessRecord[];
}

/** `folder` holds the state that persists between runs: process records, logs and data. */
export interface ProviderContext {
  folder: string;
  log: Log;
}

export interface Provider {
  name: string;
  /** Returns why this provider cannot run on this machine, or undefined if it can. Must finish within seconds. */
  unavailable(context: ProviderContext): Promise<string | undefined>;
  start(context: ProviderContext): Promise<{ address: string; pids: number[] }>;
}

export interface Service {
  name: ServiceName;
  title: string;
  variable: string;
  key: keyof ServiceAddresses;
  providers: Provider[];
}
