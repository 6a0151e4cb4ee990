// Downloads Apache Kafka's jars with Maven into a per-user cache, and provides the classpath.
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { cacheFolder } from '../running_servers.store.js';
import type { Log } from '../servers.types.js';

const run = promisify(execFile);
const MAVEN_TIMEOUT_MS = 300_000;

/** Keep in sync with docker-compose.yml. */
export const KAFKA_VERSION = '4.1.0';

// The SLF4J binding has to match Kafka's SLF4J 1.7.
const POM = `<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>sidelane</groupId><artifactId>development-kafka</artifactId><version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>${KAFKA_VERSION}</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
`;

const jarFolder = (): string => join(cacheFolder(), 'kafka', `jars-${KAFKA_VERSION}`);

export const haveJars = (): boolean => existsSync(jarFolder());

export const classpath = (): string => join(jarFolder(), '*');

export async function fetchJars(maven: string, log: Log): Promise<void> {
  if (haveJars()) return;
  log("fetching Apache Kafka's jars with Maven (once)");
  const parent = join(cacheFolder(), 'kafka');
  mkdirSync(parent, { recursive: true });
  const tempFolder = mkdtempSync(join(parent, 'draft-'));
  try {
    writeFileSync(join(tempFolder, 'pom.xml'), POM);
    const jars = join(tempFolder, 'jars');
    await run(maven, ['-B', '-q', 'dependency:copy-dependencies', `-DoutputDirectory=${jars}`], {
      cwd: tempFolder,
      timeout: MAVEN_TIMEOUT_MS,
    });
    // The rename is atomic, so the cache is never incomplete. If another process finished first, use its jars.
    if (!haveJars()) renameSync(jars, jarFolder());
  } catch (error) {
    if (!haveJars()) throw new Error(`Maven could not fetch Apache Kafka: ${firstErrorLine(error)}`, { cause: error });
  } finally {
    rmSync(tempFolder, { recursive: true, force: true });
  }
}

function firstErrorLine(error: unknown): string {
  const { stdout = '', message = String(error) } = error as { stdout?: string; message?: string };
  return /\[ERROR\] (.*)/.exec(stdout)?.[1] ?? message.split('\n')[0] ?? '';
}
