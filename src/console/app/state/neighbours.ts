/** The list from which a job was opened: its page leads to the next one, and back. */
import type { Job } from '../../../admin/contract/index.js';

let ids: readonly string[] = [];
let back = '';

export function rememberList(jobs: readonly Pick<Job, '_id'>[], link: string): void {
  ids = jobs.map(({ _id }) => _id);
  back = link;
}

export function neighboursOf(id: string): { before?: string; after?: string; list?: string } {
  const at = ids.indexOf(id);
  return at < 0 ? {} : { before: ids[at - 1], after: ids[at + 1], list: back };
}
