/** Like `Promise.all`, with limited concurrency, so that connections stay free for the lanes and their leases. */
const MAX_READS = 4;
const MAX_WRITES = 16;

export async function fewAtATime<Item, Result>(
  items: readonly Item[],
  work: (item: Item) => Promise<Result>,
  concurrency = MAX_READS,
): Promise<Result[]> {
  const results: Result[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    for (let index = next++; index < items.length; index = next++) results[index] = await work(items[index]!);
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, worker));
  return results;
}

/** For writes that may each wait for a lock. */
export async function eachAtOnce<Item>(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> {
  await fewAtATime(items, work, MAX_WRITES);
}
