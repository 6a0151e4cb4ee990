// Remembers for ten minutes that a provider (one way to start a service) failed, so that the next start goes straight
// to the next provider. Nothing is cached if all providers failed, because the user will probably fix the cause and
// retry.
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
