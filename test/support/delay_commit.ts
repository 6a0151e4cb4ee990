/**
 * Pauses the pod's transactions just before they commit, until the test calls `commit()`. `written` resolves when the
 * first transaction has finished its writes.
 */
import type { TestPod } from './test_pod.js';

export function holdCommit({ host }: TestPod): { readonly written: Promise<void>; commit(): void } {
  const { inTransaction } = host;
  let commit!: () => void;
  const mayCommit = new Promise<void>((resolve) => (commit = resolve));
  const written = new Promise<void>((resolve) => {
    const held: typeof inTransaction = (work, options) =>
      inTransaction(async (tx) => {
        const result = await work(tx);
        resolve();
        await mayCommit;
        return result;
      }, options);
    Object.assign(host, { inTransaction: held });
  });
  return { written, commit };
}
