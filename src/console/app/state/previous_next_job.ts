/** Remembers the list from which a job was opened, for the Previous, Next and back links on the job's page. */
import type { Job } from '../../../admin/contract/index.js';

let ids: readonly string[] = [];
let listLink = '';

export function rememberList(jobs: readonly Pick<Job, '_id'>[], link: string): void {
  ids = jobs.map(({ _id }) => _id);
  listLink = link;
}

export function neighboursOf(id: string): { before?: string; after?: string; list?: string } {
  const index = ids.indexOf(id);
  return index < 0 ? {} : { before: ids[index - 1], after: ids[index + 1], list: listLink };
}
