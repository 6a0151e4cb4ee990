// Keeps a record of each running service. The records are files in a per-user folder, so all Git checkouts share them.
// A record is replaced atomically. An unreadable record is treated as missing, so a corrupt file never prevents a
// service from starting.
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import type { ServiceName, ServiceRecord } from './servers.types.js';

export function stateFolder(env: NodeJS.ProcessEnv = process.env): string {
  return join(env.XDG_STATE_HOME ?? join(homedir(), '.local', 'state'), 'sidelane', 'services');
}

export function cacheFolder(env: NodeJS.ProcessEnv = process.env): string {
  return join(env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'sidelane');
}

const fileOf = (folder: string, name: string): string => join(folder, `${name}.json`);

export function readJson<T>(file: string): T | undefined {
  try {
    return JSON.parse(readFileSync(file, 'utf8')) as T;
  } catch {
    return undefined;
  }
}

export function writeJson(file: string, value: unknown): void {
  const tempFile = `${file}.${process.pid}`;
  writeFileSync(tempFile, JSON.stringify(value, undefined, 2));
  renameSync(tempFile, file);
}

export function readRecord(folder: string, name: ServiceName): ServiceRecord | undefined {
  const record = readJson<ServiceRecord>(fileOf(folder, name));
  return typeof record?.address === 'string' && Array.isArray(record.processes) ? record : undefined;
}

export function writeRecord(folder: string, name: ServiceName, record: ServiceRecord): void {
  mkdirSync(folder, { recursive: true });
  writeJson(fileOf(folder, name), record);
}

export const removeRecord = (folder: string, name: ServiceName): void => rmSync(fileOf(folder, name), { force: true });
