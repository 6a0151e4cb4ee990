// Finds Java and Maven for running Apache Kafka. If they are missing, installs them when possible.
import { execFileSync } from 'node:child_process';
import { ensureProgram, mayInstall, onPath } from '../install_with_apt.js';
import type { Log } from '../servers.types.js';
import { haveJars } from './download_kafka_jars.js';

const MIN_JAVA_VERSION = 17;

/** Returns the major version, or 0 if it cannot be determined. */
function javaVersion(java: string): number {
  try {
    const output = execFileSync(java, ['--version'], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    return Number(/ (\d+)/.exec(output)?.[1] ?? 0);
  } catch {
    return 0;
  }
}

const isTooOld = (java: string): boolean => javaVersion(java) < MIN_JAVA_VERSION;

export async function javaUnavailable(): Promise<string | undefined> {
  const java = onPath('java');
  if (java !== undefined && isTooOld(java)) return `Java is older than ${MIN_JAVA_VERSION}`;
  if (mayInstall()) return undefined;
  if (java === undefined) return `no Java ${MIN_JAVA_VERSION} on the PATH`;
  return haveJars() || onPath('mvn') !== undefined ? undefined : 'no Maven on the PATH';
}

export async function ensureJava(log: Log): Promise<string> {
  const java = await ensureProgram('java', ['default-jre-headless'], log);
  if (isTooOld(java))
    throw new Error(`the installed Java is too old; Kafka needs version ${MIN_JAVA_VERSION} or later`);
  return java;
}

export const ensureMaven = (log: Log): Promise<string> => ensureProgram('mvn', ['maven'], log);
