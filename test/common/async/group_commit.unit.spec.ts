import { describe, expect, it } from '@jest/globals';
import { GroupCommit } from '../../../src/common/async/group_commit.js';
import { FakeClock } from '../../support/fake_clock.js';

/** A fake `write` function whose calls stay pending until the test finishes them. */
class Writes {
  readonly groups: string[][] = [];
  private readonly pending: { resolve(): void; reject(error: Error): void }[] = [];
  private notify = (): void => undefined;

  readonly write = async (items: readonly string[]): Promise<string[]> => {
    this.groups.push([...items]);
    this.notify();
    await new Promise<void>((resolve, reject) => this.pending.push({ resolve, reject }));
    return items.map((item) => `${item}!`);
  };

  async waitForCalls(count: number): Promise<void> {
    while (this.groups.length < count) await new Promise<void>((resolve) => (this.notify = resolve));
  }

  end(index: number, error?: Error): void {
    if (error) this.pending[index]!.reject(error);
    else this.pending[index]!.resolve();
  }
}

describe('group commit', () => {
  it('batches items from the same tick, and batches items submitted during a write into the next write', async () => {
    const writes = new Writes();
    const group = new GroupCommit({ write: writes.write });
    const first = [group.submit('a'), group.submit('b')];
    await writes.waitForCalls(1);
    const second = [group.submit('c'), group.submit('d'), group.submit('e')];
    writes.end(0);
    expect(await Promise.all(first)).toEqual(['a!', 'b!']);
    await writes.waitForCalls(2);
    writes.end(1);
    expect(await Promise.all(second)).toEqual(['c!', 'd!', 'e!']);
    expect(writes.groups).toEqual([
      ['a', 'b'],
      ['c', 'd', 'e'],
    ]);
  });

  it('limits the size of a group and keeps the submission order', async () => {
    const groups: string[][] = [];
    const group = new GroupCommit<string, void>({
      maxItems: 2,
      write: async (items) => {
        groups.push([...items]);
        return items.map(() => undefined);
      },
    });
    await Promise.all(['a', 'b', 'c', 'd', 'e'].map((item) => group.submit(item)));
    expect(groups).toEqual([['a', 'b'], ['c', 'd'], ['e']]);
  });

  it('rejects only the items of a failed write and continues', async () => {
    const writes = new Writes();
    const group = new GroupCommit({ write: writes.write });
    const failing = Promise.allSettled([group.submit('a'), group.submit('b')]);
    await writes.waitForCalls(1);
    const next = group.submit('c');
    writes.end(0, new Error('gone'));
    expect((await failing).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
    await writes.waitForCalls(2);
    writes.end(1);
    expect(await next).toBe('c!');
  });

  it('sends the next group concurrently if a write hangs', async () => {
    const clock = new FakeClock();
    const writes = new Writes();
    const group = new GroupCommit({ write: writes.write, maxWait: { clock, ms: 50 } });
    const hanging = group.submit('a');
    await writes.waitForCalls(1);
    const next = group.submit('b');
    await clock.waitForTimer(50);
    clock.advance(50);
    await writes.waitForCalls(2);
    writes.end(1);
    expect(await next).toBe('b!');
    writes.end(0);
    expect(await hanging).toBe('a!');
  });
});
