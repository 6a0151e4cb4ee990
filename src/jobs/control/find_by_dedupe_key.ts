/**
 * Finds jobs by key for `JobControl`. The key is first matched against `dedupe_key`. If no job matches, it is treated
 * as a debounce key. A debounce key matches the waiting job, or the running job if none is waiting. For a short time,
 * it can match two waiting jobs.
 */
import type { ClientSession } from 'mongoose';
import { waitingKeyOf } from '../enqueue/build_job.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import type { HostCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import * as store from '../store/job_control.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

/** Returns the matching jobs for each key. Keys that match no job are missing from the result. */
export async function findByDedupeKey(
  collections: HostCollections,
  targets: readonly Pick<RegisteredTarget, 'name' | 'lane'>[],
  keys: readonly string[],
  session?: ClientSession,
): Promise<Map<string, readonly JobDoc[]>> {
  const names = targets.map(({ name }) => name);
  const exactMatches = await store.findByKeys(collections, names, keys, session);
  const matches = new Map<string, readonly JobDoc[]>();
  for (const job of exactMatches.sort((a, b) => names.indexOf(a.target) - names.indexOf(b.target)))
    matches.set(job.dedupe_key, [...(matches.get(job.dedupe_key) ?? []), job]);
  const unmatchedKeys = keys.filter((key) => !matches.has(key));
  const long = targets.filter(({ lane }) => lane === JobLane.long);
  const keyOf = new Map(long.flatMap(({ name }) => unmatchedKeys.map((key) => [waitingKeyOf(name, key), key])));
  // Debounce keys get their own query. One query for both kinds of key would scan all dedupe keys, despite the indexes.
  const debounced = keyOf.size > 0 ? await store.findDebounced(collections, [...keyOf.keys()], session) : [];
  const isWaiting = ({ status }: JobDoc): boolean => status === JobStatus.pending;
  for (const job of [...debounced.filter(isWaiting), ...debounced.filter((one) => !isWaiting(one))]) {
    const key = keyOf.get(job.waiting_key!)!;
    const before = matches.get(key) ?? [];
    if (before.length === 0 || isWaiting(job)) matches.set(key, [...before, job]);
  }
  return matches;
}
