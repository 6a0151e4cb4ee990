/** Blocks a migration step while pods of an older, incompatible release are running. */
import { setTimeout as sleep } from 'node:timers/promises';
import { BootError } from '../common/errors.js';
import { readPodFormats, type PodFormat } from './data_format_version.store.js';
import type { MigrationDatabase } from './migration.types.js';

export interface OlderPodsWait {
  /** A pod counts as alive for this long after its last heartbeat. */
  readonly worker_ttl_ms: number;
  readonly max_wait_ms: number;
  /** Called each time older pods are found, before waiting to check again. */
  onWait?(error: Error, left_ms: number): void;
}

const POLL_MS = 1_000;
const MAX_NAMED_PODS = 5;

/**
 * Resolves when no live pod uses a data format older than `format`. A killed pod looks alive until its last heartbeat
 * expires, so this waits up to `max_wait_ms`. Throws `old_pods_live` after that time, or as soon as a new heartbeat
 * proves that an older pod is running.
 */
export async function waitForOlderPods(
  database: MigrationDatabase,
  format: number,
  { worker_ttl_ms, max_wait_ms, onWait }: OlderPodsWait,
): Promise<void> {
  const started = await database.databaseTime();
  for (let now = started; ; now = await database.databaseTime()) {
    const pods = await readPodFormats(database, new Date(now.getTime() - worker_ttl_ms));
    const older = pods.filter((pod) => pod.format < format);
    if (older.length === 0) return;
    const error = olderPodsError(older, format, worker_ttl_ms);
    const left_ms = started.getTime() + max_wait_ms - now.getTime();
    if (left_ms < POLL_MS || older.some(({ heartbeat_at }) => heartbeat_at > started)) throw error;
    onWait?.(error, left_ms);
    await sleep(POLL_MS);
  }
}

function olderPodsError(pods: readonly PodFormat[], format: number, worker_ttl_ms: number): BootError {
  const names = pods.slice(0, MAX_NAMED_PODS).map((pod) => `${pod.pod_id} (format ${pod.format})`);
  if (pods.length > MAX_NAMED_PODS) names.push(`and ${pods.length - MAX_NAMED_PODS} more`);
  return new BootError(
    'old_pods_live',
    `cannot migrate the database to format ${format} while pods of an older Sidelane release are running: ` +
      `${names.join(', ')}. Stop all older pods, including those that only enqueue, and try again. ` +
      `A killed pod counts as running for ${Math.ceil(worker_ttl_ms / 1_000)} s (docs/upgrading.md).`,
  );
}
