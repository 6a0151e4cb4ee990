/**
 * Options for a `find` that returns all its documents in one batch. With `singleBatch` but no `batchSize`, the server
 * silently returns at most 101 documents, regardless of the limit.
 */
export function oneBatch(limit: number): { limit: number; batchSize: number; singleBatch: true } {
  return { limit, batchSize: limit, singleBatch: true };
}
