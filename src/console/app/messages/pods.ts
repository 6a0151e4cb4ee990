/** A pod's id has more than its name. `jobs-2kq8d:1:9f3c` is `jobs-2kq8d`; several on one machine have a process each. */
export function podName(id: string): string {
  const [host, process] = id.split(':');
  return host && process && process !== '1' ? `${host}:${process}` : host || id;
}
