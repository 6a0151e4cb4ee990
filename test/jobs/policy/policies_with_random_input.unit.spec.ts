/** Property tests for partitioning, retry delays, per-key ordering and payload conversion. */
import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { planPage, takeBatch, type OrderedJob } from '../../../src/jobs/policy/per_key_ordering.js';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import { fairShare } from '../../../src/jobs/policy/partitions_per_pod.js';
import { toJsonValue } from '../../../src/jobs/policy/payload_to_json.js';
import { retryDelayMs } from '../../../src/jobs/policy/retry_backoff.js';

const NOW = new Date(1_000);

interface VersionedJob extends OrderedJob {
  version: number;
}

/** Generates pages of jobs, sorted by ordering key and version, as the fast lane reads them. */
const pages = fc
  .array(
    fc.record({
      order_key: fc.constantFrom('a', 'b', 'c', 'd'),
      version: fc.nat(20),
      next_run_at: fc.constantFrom(new Date(0), new Date(1_000), new Date(2_000)),
      crashes: fc.constantFrom(0, 0, 0, 1),
      bytes: fc.integer({ min: 1, max: 50 }),
    }),
    { maxLength: 40 },
  )
  .map((jobs): VersionedJob[] => jobs.sort((x, y) => x.order_key.localeCompare(y.order_key) || x.version - y.version));

describe('partitions', () => {
  it('maps known keys to fixed partitions', () => {
    expect(['order-1', 'order-2', 'żółw', ''].map((key) => partitionOf(key, 64))).toEqual([4, 14, 1, 62]);
  });

  it('every key has a partition in range', () => {
    fc.assert(
      fc.property(fc.string(), fc.integer({ min: 1, max: 4096 }), (key, count) => {
        const partition = partitionOf(key, count);
        return Number.isInteger(partition) && partition >= 0 && partition < count;
      }),
    );
  });

  it('shares add up to the total and differ by one at most', () => {
    const pods = fc.uniqueArray(fc.string({ minLength: 1 }), { minLength: 1, maxLength: 30 });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 200 }), pods, (total, live) => {
        const shares = live.map((pod) => fairShare(total, live, pod));
        expect(shares.reduce((sum, share) => sum + share, 0)).toBe(total);
        expect(Math.max(...shares) - Math.min(...shares)).toBeLessThanOrEqual(1);
      }),
    );
  });
});

describe('retry delays', () => {
  it('stay between the configured delay and that delay plus jitter', () => {
    const policies = fc.record({
      delays_ms: fc.array(fc.nat(10 ** 9), { minLength: 1, maxLength: 8 }),
      jitter: fc.double({ min: 0, max: 1, noNaN: true }),
    });
    fc.assert(
      fc.property(
        policies,
        fc.integer({ min: 1, max: 20 }),
        fc.double({ min: 0, max: 0.999, noNaN: true }),
        (policy, attempts, random) => {
          const promised = policy.delays_ms[Math.min(attempts, policy.delays_ms.length) - 1]!;
          const delay = retryDelayMs(attempts, policy, random);
          expect(delay).toBeGreaterThanOrEqual(promised);
          expect(delay).toBeLessThanOrEqual(Math.ceil(promised * (1 + policy.jitter)));
        },
      ),
    );
  });
});

describe('order', () => {
  it('runs the jobs of each key up to the first one that is not due', () => {
    fc.assert(
      fc.property(pages, fc.boolean(), (page, full) => {
        const { sequences, held } = planPage(page, NOW, full);
        for (const key of ['a', 'b', 'c', 'd']) {
          const jobs = page.filter((job) => job.order_key === key);
          const waits = jobs.findIndex((job) => job.next_run_at > NOW);
          const expected = waits < 0 ? jobs : jobs.slice(0, waits);
          expect(sequences.filter((sequence) => sequence[0]!.order_key === key).flat()).toEqual(expected);
          expect(held.some(({ head }) => head === jobs[waits])).toBe(waits >= 0);
        }
      }),
    );
  });

  it('batches every job in key order within the limits, and runs suspected poison jobs alone', () => {
    fc.assert(
      fc.property(
        pages,
        fc.integer({ min: 1, max: 10 }),
        fc.integer({ min: 1, max: 100 }),
        (page, max_rows, max_bytes) => {
          let rest: readonly (readonly VersionedJob[])[] = planPage(page, NOW, false).sequences;
          const all = rest.flat();
          const ran: VersionedJob[] = [];
          while (rest.length > 0) {
            const next = takeBatch(rest, { max_rows, max_bytes }, (job) => job.crashes > 0);
            const batch = next.batch.flat();
            expect(batch.length).toBeGreaterThan(0);
            expect(batch.length).toBeLessThanOrEqual(max_rows);
            if (batch.length > 1) {
              expect(batch.reduce((sum, job) => sum + job.bytes, 0)).toBeLessThanOrEqual(max_bytes);
              expect(batch.every((job) => job.crashes === 0)).toBe(true);
            }
            ran.push(...batch);
            rest = next.rest;
          }
          expect(ran).toHaveLength(all.length);
          for (const key of ['a', 'b', 'c', 'd']) {
            expect(ran.filter((job) => job.order_key === key)).toEqual(all.filter((job) => job.order_key === key));
          }
        },
      ),
    );
  });
});

describe('payloads', () => {
  it('a JSON value is stored as JSON.stringify would send it', () => {
    fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        const names = JSON.stringify(value);
        fc.pre(!names.includes('__proto__') && !names.includes('_bsontype') && !names.includes('\\u0000'));
        expect(toJsonValue(value, 'payload')).toEqual(JSON.parse(names));
      }),
    );
  });
});

it.each([
  [
    'an object with only private fields',
    new (class Money {
      #cents = 5;
      get text() {
        return `${this.#cents}`;
      }
    })(),
    'an object of class Money',
  ],
  ['a promise', Promise.resolve(5), 'a promise (missing await?)'],
])('rejects a payload that contains %s, which would be serialized as {}', (_, price, why) => {
  expect(() => toJsonValue({ price }, 'payload')).toThrow(`payload.price: ${why} would be sent as {}`);
  expect(toJsonValue({ price: {} }, 'payload')).toEqual({ price: {} });
});
