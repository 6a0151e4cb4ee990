/** The default concurrency of `mapLimit`. It is low, to leave database connections free for jobs and lease renewals. */
const READ_CONCURRENCY = 4;
/** Maximum number of concurrent writes. It is higher than the limit for reads, because a write may wait for a lock. */
export const WRITE_CONCURRENCY = 16;

export async function mapLimit<Item, Result>(
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
  concurrency = READ_CONCURRENCY,
): Promise<Result[]> {
  const results: Result[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index]!);
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, worker));
  return results;
}
