// A service has several providers (ways to start it). If a provider fails, this cache remembers the failure for ten
// minutes, and later starts skip that provider. If all providers fail, nothing is cached, because the user will
// probably fix the cause and try again.
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readJson, writeJson } from './running_servers.store.js';

const TTL_MS = 10 * 60_000;

interface FailureCache {
  [provider: string]: { reason: string; at: number };
}

const fileOf = (folder: string): string => join(folder, 'failures.json');

export function recentFailure(folder: string, provider: string, now = Date.now()): string | undefined {
  const cached = readJson<FailureCache>(fileOf(folder))?.[provider];
  return cached !== undefined && Math.abs(now - cached.at) < TTL_MS ? cached.reason : undefined;
}

export function rememberFailures(folder: string, failures: Map<string, string>, now = Date.now()): void {
  if (failures.size === 0) return;
  mkdirSync(folder, { recursive: true });
  const cached: FailureCache = readJson<FailureCache>(fileOf(folder)) ?? {};
  for (const [provider, reason] of failures) cached[provider] = { reason, at: now };
  writeJson(fileOf(folder), cached);
}

export const forgetFailures = (folder: string): void => rmSync(fileOf(folder), { force: true });
