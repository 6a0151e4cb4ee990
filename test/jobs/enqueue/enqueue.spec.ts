import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { inTransaction, outsideTransaction } from '../../../src/common/transactions/transaction.js';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import type { EnqueueResult } from '../../../src/jobs/enqueue/enqueue.service.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

type Enqueue = (pod: TestPod, jobs: { dedupe_key?: string }[]) => Promise<boolean[]>;

const enqueueItems: Enqueue = async ({ sideEffect }, jobs) => {
  const results = await sideEffect.enqueueMany(jobs.map((job) => ({ target: 'test:send', payload: 1, ...job })));
  return results.map(({ inserted }) => inserted);
};

/** Enqueue functions with and without a transaction. Each returns the `inserted` flag of every item. */
const ENQUEUE_MODES: [where: string, enqueue: Enqueue][] = [
  ['outside of a transaction', enqueueItems],
  ['in a transaction', (pod, jobs) => inTransaction(pod.connection, () => enqueueItems(pod, jobs))],
];

const target = { name: 'test:send', lane: 'fast' as const, handler: async () => undefined };

describe('enqueue', () => {
  const db = new TestDatabase();
  let pod: TestPod;
  beforeAll(async () => void (pod = await db.pod({}, [target, { ...target, name: 'test:other' }])));
  afterEach(async () => void (await pod.jobs.deleteMany({})));
  afterAll(() => db.drop());
  const count = (): Promise<number> => pod.jobs.countDocuments();

  it('leaves no job if the transaction aborts', async () => {
    const work = inTransaction(pod.connection, async () => {
      await pod.sideEffect.enqueue('test:send', { a: 1 });
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(await count()).toBe(0);
    expect(pod.eventsOf('enqueued')).toHaveLength(0);
  });

  it('stores the job when the transaction commits', async () => {
    await inTransaction(pod.connection, async (tx) => {
      await pod.connection.collection('orders').insertOne({ no: 1 }, { session: tx.session });
      await pod.sideEffect.enqueue('test:send', { a: 1 }, { key: 'k', version: 3 }, tx);
    });
    expect(await pod.jobs.findOne({})).toMatchObject({
      code: 'test:send',
      target: 'test:send',
      lane: 'fast',
      key: 'k',
      order_key: 'k',
      version: 3,
      payload: { a: 1 },
      status: 'PENDING',
      attempts: 0,
      crashes: 0,
      partition: partitionOf('k', 4),
    });
    expect(pod.eventsOf('enqueued')).toHaveLength(1);
  });

  it('derives the partition from the dedupe_key if there is no key', async () => {
    await pod.sideEffect.enqueue('test:send', 1, { dedupe_key: 'created:7' });
    const job = (await pod.jobs.findOne({}))!;
    expect(job).toMatchObject({ order_key: 'created:7', partition: partitionOf('created:7', 4) });
    expect(job).not.toHaveProperty('key');
  });

  it('gives the jobs of one call the same new W3C trace id if the caller has no trace', async () => {
    await enqueueItems(pod, [{}, {}]);
    const [first, ...others] = await pod.jobs.distinct('trace_id');
    expect(first).toMatch(/^[0-9a-f]{32}$/);
    expect(others).toEqual([]);
  });

  it('treats a `tx` with an empty session as no transaction, like Mongoose', async () => {
    for (const session of [undefined, null]) await pod.sideEffect.enqueue('test:send', 1, {}, { session } as never);
    expect(await pod.jobs.countDocuments()).toBe(2);
  });

  it('deduplicates per target', async () => {
    const itemFor = (target: string) => ({ target, payload: 1, dedupe_key: 'order 7' });
    expect(await pod.sideEffect.enqueueMany([itemFor('test:send'), itemFor('test:other')])).toMatchObject([
      { inserted: true },
      { inserted: true },
    ]);
    const inTx = (target: string) =>
      inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue(target, 1, { dedupe_key: 'order 8' }, tx));
    expect([await inTx('test:send'), await inTx('test:other'), await inTx('test:send')]).toMatchObject([
      { inserted: true },
      { inserted: true },
      { inserted: false },
    ]);
  });

  it('joins the enclosing transaction by default, but not with `tx: null`', async () => {
    const work = inTransaction(pod.connection, async () => {
      await pod.sideEffect.enqueue('test:send', { in: true });
      await pod.sideEffect.enqueue('test:send', { in: false }, {}, null);
      throw new Error('abort');
    });
    await expect(work).rejects.toThrow('abort');
    expect((await pod.jobs.find({}).toArray()).map((job) => job.payload)).toEqual([{ in: false }]);
  });

  it('ignores a repeated dedupe_key in the same transaction, a later one, or none', async () => {
    const results = await inTransaction(pod.connection, async (tx) => [
      await pod.sideEffect.enqueue('test:send', 1, { dedupe_key: 'd' }, tx),
      await pod.sideEffect.enqueue('test:send', 2, { dedupe_key: 'd' }, tx),
    ]);
    const later = await inTransaction(pod.connection, (tx) =>
      pod.sideEffect.enqueue('test:send', 3, { dedupe_key: 'd' }, tx),
    );
    const outside = await pod.sideEffect.enqueue('test:send', 4, { dedupe_key: 'd' });
    expect([...results, later, outside].map((each) => each.inserted)).toEqual([true, false, false, false]);
    expect((await pod.jobs.find({}).toArray()).map((job) => job.payload)).toEqual([1]);
  });

  it('keeps the first of two items with the same dedupe_key', async () => {
    const results = await pod.sideEffect.enqueueMany([
      { target: 'test:send', payload: 1, dedupe_key: 'd' },
      { target: 'test:send', payload: 2, dedupe_key: 'd' },
      { target: 'test:send', payload: 3 },
    ]);
    expect(results.map((each) => each.inserted)).toEqual([true, false, true]);
    expect((await pod.jobs.find({}).sort({ payload: 1 }).toArray()).map((job) => job.payload)).toEqual([1, 3]);
  });

  it('inserts one job without errors if concurrent transactions use the same dedupe_key', async () => {
    const start = (payload: number): Promise<unknown> =>
      inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue('test:send', payload, { dedupe_key: 'd' }, tx));
    const results = await Promise.all(Array.from({ length: 6 }, (_, index) => start(index)));
    expect(await count()).toBe(1);
    expect(results.filter((result) => (result as { inserted: boolean }).inserted)).toHaveLength(1);
  });

  it('inserts a shared dedupe_key once if concurrent transactions enqueue several jobs', async () => {
    const start = (payload: number): Promise<EnqueueResult[]> =>
      inTransaction(pod.connection, (tx) =>
        pod.sideEffect.enqueueMany(
          [
            { target: 'test:send', payload },
            { target: 'test:send', payload, dedupe_key: 'd' },
          ],
          tx,
        ),
      );
    const results = await Promise.all(Array.from({ length: 4 }, (_, index) => start(index)));
    expect(await pod.jobs.countDocuments({ dedupe_key: 'd' })).toBe(1);
    expect(await count()).toBe(5);
    expect(results.map(([free]) => free!.inserted)).toEqual([true, true, true, true]);
    expect(results.filter(([, keyed]) => keyed!.inserted)).toHaveLength(1);
  });

  it.each(ENQUEUE_MODES)('records whether the dedupe_key was generated, %s', async (_, enqueue) => {
    await enqueue(pod, [{}, { dedupe_key: 'given' }]);
    await enqueue(pod, [{ dedupe_key: 'alone' }]);
    await enqueue(pod, [{}]);
    const jobs = await pod.jobs.find({}).sort({ _id: 1 }).toArray();
    expect(jobs.map((job) => job.generated_key ?? job.dedupe_key)).toEqual([true, 'given', 'alone', true]);
    expect(jobs.filter((job) => 'generated_key' in job)).toHaveLength(2);
  });

  it.each(ENQUEUE_MODES)('ignores an existing dedupe_key, alone or with a new job, %s', async (_, enqueue) => {
    await enqueue(pod, [{ dedupe_key: 'a' }, { dedupe_key: 'b' }]);
    expect(await enqueue(pod, [{ dedupe_key: 'a' }])).toEqual([false]);
    expect(await enqueue(pod, [{}, { dedupe_key: 'b' }])).toEqual([true, false]);
    expect(await count()).toBe(3);
  });

  it('rejects an unknown target, invalid options and invalid payloads before any write, and names the field', async () => {
    const errorFor = async (item: object): Promise<unknown> =>
      pod.sideEffect
        .enqueueMany([
          { target: 'test:send', payload: 1 },
          { target: 'test:send', payload: 1, ...item },
        ])
        .catch((error: unknown) => error);
    const circular: Record<string, unknown> = {};
    circular['self'] = circular;
    expect(await errorFor({ target: 'nobody' })).toMatchObject({ code: 'unknown_target', field: 'items[1].target' });
    expect(await errorFor({ version: 1.5 })).toMatchObject({ code: 'invalid_options', field: 'items[1].version' });
    expect(await errorFor({ run_at: new Date(NaN) })).toMatchObject({ field: 'items[1].run_at' });
    const years = (count: number): Date => new Date(pod.now().getTime() + count * 365 * 24 * 3_600_000);
    expect(await errorFor({ run_at: years(10.01) })).toMatchObject({
      code: 'invalid_options',
      field: 'items[1].run_at',
    });
    for (const name of ['_bsontype', 'half \ud800', '__proto__', ''])
      expect(await errorFor({ headers: Object.fromEntries([[name, 'x']]) })).toMatchObject({
        code: 'invalid_options',
        field: 'items[1].headers',
      });
    expect(await errorFor({ priorty: 1 })).toMatchObject({ field: 'items[1].priorty' });
    expect(await errorFor({ payload: { n: [1n] } })).toMatchObject({
      code: 'invalid_payload',
      field: 'items[1].payload.n[0]',
    });
    expect(await errorFor({ payload: circular })).toMatchObject({
      code: 'invalid_payload',
      field: 'items[1].payload.self',
    });
    expect(await errorFor({ payload: () => 1 })).toMatchObject({ code: 'invalid_payload' });
    expect(await errorFor({ payload: { _bsontype: 'ObjectId' } })).toMatchObject({ code: 'invalid_payload' });
    expect(await errorFor({ payload: 'x'.repeat(2 ** 20) })).toMatchObject({
      code: 'payload_too_large',
      field: 'items[1].payload',
    });
    expect(await count()).toBe(0);
  });

  it('stores the payload as JSON.stringify serializes it', async () => {
    const payload = {
      '': 0,
      empty: {},
      list: [undefined, null],
      at: new Date(0),
      gone: undefined,
      $set: { 'a.b': -0 },
      deep: { toJSON: () => 'seen' },
      text: 'żółw 🐢',
      big: 2 ** 53,
    };
    await pod.sideEffect.enqueue('test:send', payload);
    expect((await pod.jobs.findOne({}))!.payload).toEqual(JSON.parse(JSON.stringify(payload)));
  });

  it('rejects a call from code that outlives its transaction', async () => {
    let late: Promise<unknown> | undefined;
    let finish = (): void => undefined;
    const ended = new Promise<void>((resolve) => void (finish = resolve));
    await inTransaction(pod.connection, async () => {
      late = ended.then(() => pod.sideEffect.enqueue('test:send', 1)).catch((error: unknown) => error);
    });
    finish();
    expect(await late).toMatchObject({ code: 'transaction_ended' });
    expect(await count()).toBe(0);
  });

  it('rolls back all concurrent enqueues on one session', async () => {
    const work = inTransaction(pod.connection, async (tx) => {
      await Promise.all(Array.from({ length: 10 }, (_, index) => pod.sideEffect.enqueue('test:send', index, {}, tx)));
      throw new Error('abort');
    });
    await expect(work).rejects.toThrow('abort');
    expect(await count()).toBe(0);
  });

  it('joins a Mongoose transaction through its session, and emits `enqueued` after the commit', async () => {
    await pod.connection.transaction(async (session) => {
      await pod.sideEffect.enqueue('test:send', 1, {}, { session });
      expect(await count()).toBe(0);
    });
    expect(await count()).toBe(1);
    expect(pod.eventsOf('enqueued').length).toBeGreaterThan(0);
  });

  it('nextVersion returns consecutive numbers to concurrent transactions', async () => {
    const bump = (): Promise<number> =>
      inTransaction(pod.connection, (tx) => pod.sideEffect.nextVersion('order-1', tx));
    const numbers = await Promise.all([bump(), bump(), bump(), bump()]);
    expect(numbers.sort((a, b) => a - b)).toEqual([1, 2, 3, 4]);
  });

  it('takes one round trip, or two for a batch with an explicit dedupe_key', async () => {
    const jobs = (extra: object, length = 20): { target: string; payload: number }[] =>
      Array.from({ length }, (_, payload) => ({ target: 'test:send', payload, ...extra }));
    const inTx = (items: { target: string; payload: number }[]): Promise<string[]> =>
      pod.commandsOf(() => inTransaction(pod.connection, (tx) => pod.sideEffect.enqueueMany(items, tx)));
    expect(await inTx(jobs({}))).toEqual(['insert', 'commitTransaction']);
    expect(await inTx([...jobs({ dedupe_key: 'd' }), ...jobs({})])).toEqual(['find', 'insert', 'commitTransaction']);
    for (const once of ['fresh', 'known']) {
      expect([once, ...(await inTx(jobs({ dedupe_key: 'e' }, 1)))]).toEqual([once, 'update', 'commitTransaction']);
    }
    for (const length of [1, 20]) {
      expect(await pod.commandsOf(() => pod.sideEffect.enqueueMany(jobs({}, length)))).toEqual(['insert']);
      expect(await pod.commandsOf(() => pod.sideEffect.enqueueMany(jobs({ dedupe_key: 'f' }, length)))).toEqual([
        'insert',
      ]);
    }
  });

  describe('a batch with dedupe keys, after 50 batches without a duplicate', () => {
    const items = (...keys: string[]): { target: string; payload: number; dedupe_key: string }[] =>
      keys.map((dedupe_key) => ({ target: 'test:send', payload: 1, dedupe_key }));
    let run = 0;
    const enqueueUniqueBatches = async (name: string): Promise<void> => {
      for (let batch = 0; batch < 50; batch++) {
        await inTransaction(pod.connection, (tx) =>
          pod.sideEffect.enqueueMany(items(`${name}:${batch}:a`, `${name}:${batch}:b`), tx),
        );
      }
    };
    beforeEach(() => enqueueUniqueBatches(String(++run)));

    it('is inserted without a check for duplicates', async () => {
      const work = (): Promise<unknown> =>
        inTransaction(pod.connection, (tx) => pod.sideEffect.enqueueMany(items('x', 'y'), tx));
      expect(await pod.commandsOf(work)).toEqual(['insert', 'commitTransaction']);
    });

    it('retries the transaction after a duplicate, and turns the check back on', async () => {
      let attempts = 0;
      const commands = await pod.commandsOf(async () => {
        const results = await inTransaction(pod.connection, (tx) => {
          attempts++;
          return pod.sideEffect.enqueueMany(items(`${run}:7:a`, 'new'), tx);
        });
        expect(results.map(({ inserted }) => inserted)).toEqual([false, true]);
      });
      expect(attempts).toBe(2);
      expect(commands.slice(0, 1)).toEqual(['insert']);
      expect(commands.slice(-3)).toEqual(['find', 'insert', 'commitTransaction']);
      const next = (): Promise<unknown> =>
        inTransaction(pod.connection, (tx) => pod.sideEffect.enqueueMany(items('newer', 'newest'), tx));
      expect(await pod.commandsOf(next)).toEqual(['find', 'insert', 'commitTransaction']);
    });

    it('is checked for duplicates if it is nested in a transaction of the application', async () => {
      let attempts = 0;
      await pod.connection.transaction(async () => {
        attempts++;
        const nested = inTransaction(pod.connection, (tx) =>
          pod.sideEffect.enqueueMany(items(`${run}:7:a`, 'new'), tx),
        );
        expect(await nested).toMatchObject([{ inserted: false }, { inserted: true }]);
      });
      expect(attempts).toBe(1);
    });

    it.each<[what: string, handle: (error: unknown) => unknown]>([
      ['catches the error', () => undefined],
      ['wraps the error', (cause) => Promise.reject(new Error('ours', { cause }))],
    ])('retries the transaction after a duplicate even if the callback %s', async (_, handle) => {
      await inTransaction(pod.connection, async (tx) => {
        await pod.sideEffect.enqueueMany(items(`${run}:7:a`, 'new'), tx).catch(handle);
      });
      expect(await pod.jobs.countDocuments({ dedupe_key: 'new' })).toBe(1);
    });

    it('needs at most one retry, even if other batches are enqueued in between', async () => {
      let attempts = 0;
      await inTransaction(pod.connection, async (tx) => {
        if (++attempts === 2) await outsideTransaction(() => enqueueUniqueBatches(`${run}:again`));
        await pod.sideEffect.enqueueMany(items(`${run}:7:a`, 'new'), tx);
      });
      expect(attempts).toBe(2);
    });

    it('is checked for duplicates in a manual transaction, which cannot be retried', async () => {
      const session = await pod.connection.startSession();
      session.startTransaction();
      const results = await pod.sideEffect.enqueueMany(items(`${run}:7:a`, 'new'), { session });
      await session.commitTransaction();
      await session.endSession();
      expect(results.map(({ inserted }) => inserted)).toEqual([false, true]);
    });
  });
});
