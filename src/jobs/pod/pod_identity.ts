/**
 * Identifies this worker process as `hostname:pid:uuid8`. The random part is needed because a restarted container may
 * get the same hostname and pid.
 */
import { hostname } from 'node:os';
import type { IdSource } from '../../common/ports/id_generator.js';

export interface Pod {
  readonly id: string;
  readonly host: string;
}

export const POD = Symbol('sidelane.pod');

/** The pod ids created in this process, which may run several applications. */
const localPodIds = new Set<string>();

export function createPodIdentity(ids: IdSource): Pod {
  const host = hostname();
  const id = `${host}:${process.pid}:${ids.token().slice(0, 8)}`;
  localPodIds.add(id);
  return { id, host };
}

/**
 * Returns true if the pod id belongs to an exited process on this machine. Containers reuse pids, so an id may contain
 * our own pid and still come from an earlier process.
 *
 * The result can be wrong, because two machines can share a hostname. Use it only to choose the text of a message.
 */
export function hasPodExited(id: string, { host }: Pod): boolean {
  const pid = Number(/:(\d+):\w+$/.exec(id)?.[1]);
  if (localPodIds.has(id) || !id.startsWith(`${host}:${pid}:`)) return false;
  if (pid === process.pid) return true;
  try {
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}
