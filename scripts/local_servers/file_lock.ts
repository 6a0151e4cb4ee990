// A cross-process lock on a folder. The lock file names the process that holds the lock. Another process may take the
// lock over only after that holder has exited.
import { linkSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isAlive, pause, identifyProcess } from './identify_and_signal_process.js';
import type { Log, ProcessRecord } from './servers.types.js';

const POLL_MS = 100;

export async function withLock<T>(folder: string, log: Log, work: () => Promise<T>): Promise<T> {
  mkdirSync(folder, { recursive: true });
  const file = join(folder, 'lock');
  const identity = JSON.stringify(identifyProcess(process.pid));
  let logged = false;
  while (!tryAcquire(file, identity)) {
    if (!logged) log('waiting for another process that is setting up the services');
    logged = true;
    await pause(POLL_MS);
  }
  try {
    return await work();
  } finally {
    rmSync(file, { force: true });
  }
}

function tryAcquire(file: string, identity: string): boolean {
  // Write a temporary file and hard-link it, so that the lock file appears atomically with its content.
  const tempFile = `${file}.${process.pid}`;
  writeFileSync(tempFile, identity);
  try {
    linkSync(tempFile, file);
    return true;
  } catch {
    removeStale(file);
    return false;
  } finally {
    rmSync(tempFile, { force: true });
  }
}

function removeStale(file: string): void {
  const holder = holderOf(file);
  if (holder === undefined || isAlive(holder)) return;
  const staleFile = `${file}.stale.${process.pid}`;
  try {
    renameSync(file, staleFile);
    const moved = holderOf(staleFile);
    // Another process may have replaced the stale lock between our read and our rename. If so, restore its lock.
    if (moved !== undefined && isAlive(moved)) linkSync(staleFile, file);
  } catch {
    // Another process removed the stale lock first. The next attempt checks again.
  } finally {
    rmSync(staleFile, { force: true });
  }
}

function holderOf(file: string): ProcessRecord | undefined {
  try {
    return JSON.parse(readFileSync(file, 'utf8')) as ProcessRecord;
  } catch {
    return undefined;
  }
}
