// The workload that the benchmarks share: payloads of about 0.2 kB, 1,000 keys and increasing versions.
export interface WorkItem {
  key: string;
  version: number;
  payload: { order_id: string; customer: string; amount: number; note: string };
  headers: Record<string, string>;
}

const KEYS = 1_000;

export function payloadOf(i: number): WorkItem['payload'] {
  return { order_id: `o-${i}`, customer: `customer-${i % 5000}`, amount: i % 997, note: 'x'.repeat(120) };
}

export function workItem(i: number): WorkItem {
  return {
    key: `k${i % KEYS}`,
    version: Math.floor(i / KEYS),
    payload: payloadOf(i),
    headers: { source: 'bench' },
  };
}

/** Calls `work` for each index from 0 to `count - 1`, with at most `concurrency` calls in progress. */
export async function runConcurrently(
  count: number,
  concurrency: number,
  work: (i: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, count) }, worker));
}

/** Splits the range from 0 to `count` into chunks of `size` and processes them in sequence. */
export async function inChunks(count: number, size: number, work: (from: number, to: number) => Promise<unknown>) {
  for (let from = 0; from < count; from += size) await work(from, Math.min(count, from + size));
}

export const seconds = (since: number): number => (performance.now() - since) / 1000;
