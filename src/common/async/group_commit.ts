/**
 * Batches many small writes into one command, without a timer. Items that are submitted in the same event loop tick, or
 * while a write is in progress, are sent together in the next write.
 */
import type { Clock } from '../ports/clock.js';
import { settlesWithin } from './timeout.js';

interface PendingItem<Item, Result> {
  readonly item: Item;
  resolve(result: Result): void;
  reject(error: unknown): void;
}

export interface GroupCommitOptions<Item, Result> {
  /** Returns one result per item, in the same order. If it throws, `submit` rejects for every item of the group. */
  write(items: readonly Item[]): Promise<readonly Result[]>;
  /** Maximum number of items in one write. Default: unlimited. */
  readonly maxItems?: number;
  /**
   * Normally, a batch is written only after the previous batch has finished. This option limits that wait to `ms`
   * milliseconds, so that a batch that hangs does not block later batches. Default: no limit.
   */
  readonly maxWait?: { readonly clock: Clock; readonly ms: number };
}

export class GroupCommit<Item, Result> {
  private waiting: PendingItem<Item, Result>[] = [];
  private isFlushing = false;

  constructor(private readonly options: GroupCommitOptions<Item, Result>) {}

  submit(item: Item): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.waiting.push({ item, resolve, reject });
      if (!this.isFlushing) void this.flush();
    });
  }

  private async flush(): Promise<void> {
    this.isFlushing = true;
    await new Promise((resolve) => setImmediate(resolve));
    while (this.waiting.length > 0) {
      const group = this.waiting.splice(0, this.options.maxItems ?? this.waiting.length);
      await this.waitForWrite(this.writeGroup(group));
    }
    this.isFlushing = false;
  }

  private async writeGroup(group: readonly PendingItem<Item, Result>[]): Promise<void> {
    try {
      const results = await this.options.write(group.map(({ item }) => item));
      group.forEach(({ resolve }, index) => resolve(results[index]!));
    } catch (error) {
      for (const { reject } of group) reject(error);
    }
  }

  private waitForWrite(write: Promise<void>): Promise<unknown> {
    const { maxWait } = this.options;
    return maxWait ? settlesWithin(maxWait.clock, maxWait.ms, write) : write;
  }
}
