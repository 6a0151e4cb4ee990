import { afterAll } from '@jest/globals';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onPath } from '../../scripts/local_servers/install_with_apt.js';

/**
 * Returns environment variables that simulate a machine with Node and MongoDB, but no Java, Kafka, Redis or apt. Call
 * it outside of a test, because it registers an `afterAll` hook.
 */
export function createMinimalEnv(): Record<string, string> {
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-bare-'));
  afterAll(() => rmSync(folder, { recursive: true, force: true }));
  symlinkSync(process.execPath, join(folder, 'node'));
  for (const name of ['npm', 'sh', 'ps']) if (onPath(name)) symlinkSync(onPath(name)!, join(folder, name));
  return { PATH: folder, XDG_STATE_HOME: folder, KAFKA_BROKERS: '', QUEUE_REDIS_URL: '' };
}
