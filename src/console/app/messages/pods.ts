/**
 * Shortens a pod id (`host:pid:suffix`) for display: `jobs-2kq8d:1:9f3c` becomes `jobs-2kq8d`. A pid other than 1 is
 * kept, because several pods may share the machine.
 */
export function podName(id: string): string {
  const [host, process] = id.split(':');
  return host && process && process !== '1' ? `${host}:${process}` : host || id;
}
