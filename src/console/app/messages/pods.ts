/**
 * Shortens a pod id (`host:pid:suffix`) for display: `jobs-2kq8d:1:9f3c` becomes `jobs-2kq8d`. The process id is kept
 * unless it is 1, as in a container, because several pods may run on the same host.
 */
export function podName(id: string): string {
  const [host, process] = id.split(':');
  return host && process && process !== '1' ? `${host}:${process}` : host || id;
}
