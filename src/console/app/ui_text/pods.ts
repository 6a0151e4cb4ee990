/**
 * Shortens a pod id (`host:pid:suffix`) for display: `jobs-2kq8d:1:9f3c` becomes `jobs-2kq8d`. The process id 1, which
 * is usual in a container, is dropped. Any other process id is kept, because several pods may share a host.
 */
export function podName(id: string): string {
  const [host, process] = id.split(':');
  return host && process && process !== '1' ? `${host}:${process}` : host || id;
}
