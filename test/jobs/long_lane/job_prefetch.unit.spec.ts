import { beforeEach, describe, expect, it } from '@jest/globals';
import { Types } from 'mongoose';
import { ReadAhead } from '../../../src/jobs/long_lane/read_due_jobs.js';
import type { DueJob } from '../../../src/jobs/store/long_lane.store.js';
import { FakeClock } from '../../support/fake_clock.js';

const T = 'test:long';

describe('ReadAhead', () => {
  let clock: FakeClock;
  let ahead: ReadAhead;
  let reads: number;
  const job = { _id: new Types.ObjectId(), target: T, code: 'c', priority: 1, next_run_at: new Date(0) } as DueJob;
  const read = (): Promise<DueJob[]> => {
    reads++;
    return Promise.resolve([job]);
  };

  beforeEach(() => {
    clock = new FakeClock();
    ahead = new ReadAhead(clock);
    reads = 0;
  });

  it('prefetches when claims are frequent, and returns the result once', async () => {
    ahead.begin(T, 10, read);
    expect(await ahead.take(T, 10)).toBeUndefined();
    clock.advance(100);
    ahead.begin(T, 10, read);
    expect(reads).toBe(1);
    expect(await ahead.take(T, 10)).toEqual([job]);
    expect(await ahead.take(T, 10)).toBeUndefined();
  });

  it('does not prefetch when claims are far apart', async () => {
    for (let claims = 0; claims < 3; claims++) {
      ahead.begin(T, 10, read);
      clock.advance(201);
    }
    expect(reads).toBe(0);
  });

  it('discards a result that is stale or was read with a smaller limit', async () => {
    ahead.begin(T, 10, read);
    ahead.begin(T, 10, read);
    clock.advance(201);
    expect(await ahead.take(T, 10)).toBeUndefined();
    ahead.begin(T, 10, read);
    ahead.begin(T, 10, read);
    expect(await ahead.take(T, 11)).toBeUndefined();
  });

  it('returns undefined if the prefetch failed', async () => {
    ahead.begin(T, 10, read);
    ahead.begin(T, 10, () => Promise.reject(new Error('gone')));
    expect(await ahead.take(T, 10)).toBeUndefined();
  });
});
