/**
 * Tests enqueue calls that are still in progress when their transaction commits, aborts or is retried (invariant 1,
 * atomic enqueue). Such a call must either be part of the commit or be rejected. It must never write its job outside of
 * the transaction.
 */
import { afterAll, afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import mongoose, { type ClientSession } from 'mongoose';
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { createConnection, createServer, type AddressInfo, type Socket } from 'node:net';
import { TransactionEndedError } from '../../../src/common/errors.js';
import { systemTime } from '../../../src/common/ports/clock.js';
import {
  ambientTx,
  inTransaction,
  queueOnSession,
  type ForeignTx,
} from '../../../src/common/transactions/transaction.js';
import { JobRejected, outsideTransaction } from '../../../src/index.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const TARGET = 'test:send';

/** Simulates a write conflict in the application's own query. */
function conflict(): Error {
  const error = new mongoose.mongo.MongoServerError({ message: 'a write conflict', code: 112 });
  error.addErrorLabel('TransientTransactionError');
  return error;
}

const db = new TestDatabase();
let pod: TestPod;
let count: () => Promise<number>;

beforeEach(async () => {
  pod = await db.pod({}, [{ name: TARGET, lane: 'fast', handler: async () => undefined }]);
  count = () => pod.jobs.countDocuments();
});
afterEach(() => db.reset());
afterAll(() => db.drop());

describe.each([['inTransaction', true] as const, ['connection.transaction', false] as const])(
  'concurrent enqueues in %s, when another operation fails',
  (_, usesInTransaction) => {
    const transaction = (work: (tx: ForeignTx) => Promise<void>): Promise<void> =>
      usesInTransaction
        ? inTransaction(pod.connection, work)
        : pod.connection.transaction((session) => work({ session })).then(() => undefined);
    const many = (tx: ForeignTx): Promise<unknown>[] =>
      Array.from({ length: 10 }, (__, index) =>
        // Items with a dedupe_key need two commands: the check for duplicates, then the insert.
        pod.sideEffect.enqueueMany(
          [
            { target: TARGET, payload: index, ...(index % 2 === 0 && { dedupe_key: `d ${index}` }) },
            { target: TARGET, payload: 'second' },
          ],
          tx,
        ),
      );

    it('are written once, by the attempt that commits', async () => {
      let attempts = 0;
      const stray: Promise<unknown>[] = [];
      await transaction(async (tx) => {
        attempts++;
        if (attempts > 1) return void (await Promise.all(many(tx)));
        const bump = queueOnSession(tx.session, () => Promise.reject(conflict()));
        stray.push(...many(tx));
        await Promise.all([bump, ...stray]);
      });
      await Promise.allSettled(stray);
      expect(attempts).toBeGreaterThan(1);
      expect(await count()).toBe(20);
    });

    it('leave no job if the retry fails', async () => {
      let attempts = 0;
      const stray: Promise<unknown>[] = [];
      const work = transaction(async (tx) => {
        if (++attempts > 1) throw new Error('business said no');
        const bump = queueOnSession(tx.session, () => Promise.reject(conflict()));
        stray.push(...many(tx));
        await Promise.all([bump, ...stray]);
      });
      await expect(work).rejects.toThrow('business said no');
      const results = await Promise.allSettled(stray);
      // One enqueue may resolve, because it was already running when the transaction failed. Its insert was rolled
      // back.
      expect(results.filter(({ status }) => status === 'rejected').length).toBeGreaterThanOrEqual(results.length - 1);
      expect(await count()).toBe(0);
    });
  },
);

describe('a check for duplicates during which the application aborts the transaction', () => {
  it('is not followed by an insert', async () => {
    const session = await pod.connection.startSession();
    session.startTransaction();
    const jobs = [1, 2].map((payload) => ({ target: TARGET, payload, dedupe_key: `d ${payload}` }));
    const find = pod.host.jobs.find.bind(pod.host.jobs);
    const findThenAbort = (...args: Parameters<typeof find>): { toArray(): Promise<unknown> } => ({
      toArray: async () => {
        const jobs = await find(...args).toArray();
        await session.abortTransaction(); // abort after the reply arrives, but before the engine sees it
        return jobs;
      },
    });
    Object.assign(pod.host.jobs, { find: findThenAbort });
    const enqueued = pod.sideEffect.enqueueMany(jobs, { session });
    await expect(enqueued).rejects.toThrow(TransactionEndedError);
    await session.endSession();
    expect(await count()).toBe(0);
  });
});

describe('an enqueue that is not awaited', () => {
  it('is committed, emits its event, and resolves', async () => {
    let enqueued: Promise<unknown> | undefined;
    await inTransaction(pod.connection, async () => {
      enqueued = pod.sideEffect.enqueue(TARGET, 1);
    });
    expect(await enqueued).toMatchObject({ inserted: true });
    expect(await count()).toBe(1);
    expect(pod.eventsOf('enqueued')).toHaveLength(1);
  });
});

describe('work that outlived its transaction', () => {
  it.each(['committed', 'aborted'])('cannot start a new transaction (%s)', async (end) => {
    let finish = (): void => undefined;
    const ended = new Promise<void>((resolve) => void (finish = resolve));
    let late: Promise<unknown> | undefined;
    const work = inTransaction(pod.connection, async () => {
      late = ended
        .then(() => inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue(TARGET, 1, {}, tx)))
        .catch((error: unknown) => error);
      if (end === 'aborted') throw new Error('abort');
    });
    await work.catch(() => undefined);
    finish();
    expect(await late).toMatchObject({ code: 'transaction_ended' });
    expect(await count()).toBe(0);
  });
});

/** The ways in which an application can run a transaction without `inTransaction`. */
const APPLICATION_TRANSACTIONS: [string, (work: () => Promise<unknown>) => Promise<unknown>][] = [
  ['connection.transaction()', (work) => pod.connection.transaction(work)],
  ['session.withTransaction()', (work) => pod.connection.withSession((session) => session.withTransaction(work))],
];

describe.each(APPLICATION_TRANSACTIONS)('an enqueue without `tx` inside %s', (_, transaction) => {
  it('is rolled back when the transaction aborts', async () => {
    const work = transaction(async () => {
      await pod.sideEffect.enqueue(TARGET, 1);
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(await count()).toBe(0);
  });

  it('is stored and emits its event after the commit, even if it is not awaited', async () => {
    await transaction(async () => {
      void pod.sideEffect.enqueue(TARGET, 1);
      await pod.sideEffect.enqueueMany(
        [1, 2].map((payload) => ({ target: TARGET, payload, dedupe_key: `${payload}` })),
      );
      expect([await count(), pod.eventsOf('enqueued')]).toEqual([0, []]);
    });
    expect([await count(), pod.eventsOf('enqueued')]).toMatchObject([3, [{ rows: [{}] }, { rows: [{}, {}] }]]);
  });

  it('joins the transaction through a nested inTransaction()', async () => {
    const work = transaction(async () => {
      await inTransaction(pod.connection, (tx) => pod.sideEffect.enqueue(TARGET, 1, {}, tx));
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(await count()).toBe(0);
    await transaction(() => inTransaction(pod.connection, () => pod.sideEffect.enqueue(TARGET, 1)));
    expect([await count(), pod.eventsOf('enqueued')]).toMatchObject([1, [{ rows: [{}] }]]);
  });

  it('is rolled back if a nested inTransaction() fails, even if the error is caught', async () => {
    const work = transaction(async () => {
      const nested = inTransaction(pod.connection, async () => {
        await pod.sideEffect.enqueue(TARGET, 1);
        throw new Error('half of it');
      });
      await nested.catch(() => undefined);
    });
    await expect(work).rejects.toThrow('half of it');
    expect(await count()).toBe(0);
  });

  it('stays outside with `tx: null`', async () => {
    const work = transaction(async () => {
      await pod.sideEffect.enqueue(TARGET, 1, {}, null);
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(await count()).toBe(1);
  });

  it('is rejected if an aborted attempt left it running', async () => {
    const late: Promise<unknown>[] = [];
    let finish = (): void => undefined;
    const ended = new Promise<void>((resolve) => void (finish = resolve));
    const enqueueLate = (): Promise<unknown> => pod.sideEffect.enqueue(TARGET, 'late').catch((error: unknown) => error);
    let attempts = 0;
    await transaction(async () => {
      if (++attempts === 1) {
        late.push(ended.then(enqueueLate));
        throw conflict();
      }
      await pod.sideEffect.enqueue(TARGET, 'in time');
    });
    finish();
    expect(await Promise.all(late)).toMatchObject([{ code: 'transaction_ended' }]);
    expect((await pod.jobs.find().toArray()).map(({ payload }) => payload)).toEqual(['in time']);
  });

  it('is written independently if a callback from the transaction calls it after the commit', async () => {
    let tick = (): void => undefined;
    const ticked = new Promise<void>((resolve) => void (tick = resolve));
    let enqueued: Promise<unknown> | undefined;
    await transaction(async () => void (enqueued = ticked.then(() => pod.sideEffect.enqueue(TARGET, 1))));
    tick();
    expect(await enqueued).toMatchObject({ inserted: true });
    expect(await count()).toBe(1);
  });

  it('is rejected right after an abort, but written independently minutes later', async () => {
    let call = (): Promise<unknown> => Promise.resolve();
    const work = transaction(async () => {
      // Bind the enqueue call to the transaction's async context. This can happen by accident: if a socket is opened
      // inside a transaction, its listeners keep that context.
      const inside = AsyncResource.bind(() => pod.sideEffect.enqueue(TARGET, 1));
      call = () => inside().catch((error: unknown) => error);
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(await call()).toMatchObject({ code: 'transaction_ended' });
    const now = systemTime.monotonic();
    const later = jest.spyOn(systemTime, 'monotonic').mockReturnValue(now + 150_000);
    expect(await call()).toMatchObject({ inserted: true });
    later.mockRestore();
  });

  it('joins that transaction instead of an enclosing inTransaction()', async () => {
    const work = inTransaction(pod.connection, async () => {
      await transaction(() => pod.sideEffect.enqueue(TARGET, 1));
      throw new Error('the outer one said no');
    });
    await expect(work).rejects.toThrow('the outer one said no');
    expect(await count()).toBe(1);
  });
});

type Work = (session: ClientSession) => Promise<unknown>;
it.each([
  ['connection.transaction()', (work: Work) => pod.connection.transaction(work)],
  ['inTransaction()', (work: Work) => inTransaction(pod.connection, ({ session }) => work(session))],
])(
  'rejects an enqueue left over from an aborted attempt of %s, although the retry uses the same session',
  async (_, run) => {
    let finish = (): void => undefined;
    const ended = new Promise<void>((resolve) => void (finish = resolve));
    let late: Promise<unknown> | undefined;
    await run(async (session) => {
      if (!late) {
        const enqueueLate = () => pod.sideEffect.enqueue(TARGET, 'late', {}, { session });
        late = ended.then(enqueueLate).catch((error: unknown) => error);
        throw conflict();
      }
      await pod.sideEffect.enqueue(TARGET, 'in time', {}, { session });
      finish();
      expect(await late).toMatchObject({ code: 'transaction_ended' });
    });
    expect((await pod.jobs.find().toArray()).map(({ payload }) => payload)).toEqual(['in time']);
  },
);

it('warns once about an enqueue that does not join a manually started transaction', async () => {
  const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  const collectWarnings = async (tx?: null): Promise<unknown[]> => {
    warn.mockClear();
    const session = await pod.connection.startSession();
    session.startTransaction();
    await pod.host.jobs.findOne({}, { session });
    await pod.sideEffect.enqueue(TARGET, 1, {}, { session });
    await pod.sideEffect.enqueue(TARGET, 1, {}, tx);
    await session.abortTransaction();
    await session.endSession();
    await pod.sideEffect.enqueue(TARGET, 1);
    return warn.mock.calls.map(([line]) => line);
  };
  expect(await collectWarnings(null)).toEqual([]);
  expect(await collectWarnings()).toEqual([expect.stringMatching(/startTransaction\(\).*`{ session }`/)]);
  expect(await collectWarnings()).toEqual([]);
  warn.mockRestore();
});

describe('a client that was first used inside inTransaction', () => {
  const listen = async (open: (connect: () => void) => void): Promise<unknown> => {
    const server = createServer((socket) => void socket.on('error', () => undefined)).listen(0, '127.0.0.1');
    await once(server, 'listening');
    let client: Socket | undefined;
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    const enqueued = new Promise((resolve) => {
      const enqueue = (): void => void pod.sideEffect.enqueue(TARGET, 1).then(resolve, resolve);
      const connect = (): void =>
        void (client = createConnection((server.address() as AddressInfo).port).on('data', enqueue));
      void inTransaction(pod.connection, async () => open(connect)).then(async () => (await accepted)[0].write('tick'));
    });
    const result = await enqueued;
    client?.destroy();
    server.close();
    return result;
  };

  it('gets an error that recommends outsideTransaction()', async () => {
    const refused = await listen((connect) => connect());
    expect(refused).toMatchObject({
      code: 'transaction_ended',
      message: expect.stringContaining('outsideTransaction()'),
    });
  });

  it('works when it was opened within outsideTransaction()', async () => {
    expect(await listen((connect) => outsideTransaction(connect))).toMatchObject({ inserted: true });
    expect(await count()).toBe(1);
  });

  it("also leaves Mongoose's transaction context within outsideTransaction()", async () => {
    mongoose.set('transactionAsyncLocalStorage', true);
    try {
      const Order = pod.connection.model('Order', new mongoose.Schema({ no: Number }));
      await Order.createCollection();
      const work = inTransaction(pod.connection, async () => {
        await Order.create({ no: 1 });
        await outsideTransaction(() => Order.create({ no: 2 }));
        await pod.sideEffect.enqueue(TARGET, 1);
        throw new Error('business said no');
      });
      await expect(work).rejects.toThrow('business said no');
      expect((await Order.find()).map(({ no }) => no)).toEqual([2]);
      expect(await count()).toBe(0);
    } finally {
      mongoose.set('transactionAsyncLocalStorage', false);
    }
  });
});

describe('enqueue arguments', () => {
  it('are copied at the time of the call, even if the write is queued', async () => {
    const headers = { event_id: '' };
    const run_at = new Date(pod.now().getTime() + 60_000);
    await inTransaction(pod.connection, async (tx) => {
      const all = ['a', 'b', 'c'].map((id) => {
        headers.event_id = id;
        return pod.sideEffect.enqueue(TARGET, id, { headers, run_at }, tx);
      });
      run_at.setTime(0);
      await Promise.all(all);
    });
    const jobs = await pod.jobs.find().toArray();
    expect(jobs.map((job) => `${JSON.stringify(job.payload)} ${job.headers!['event_id']}`).sort()).toEqual([
      '"a" a',
      '"b" b',
      '"c" c',
    ]);
    expect(jobs.every((job) => job.run_at.getTime() === pod.now().getTime() + 60_000)).toBe(true);
  });
});

describe('a job enqueued with `tx: null` during a transaction', () => {
  it('runs and is finalized outside of that transaction', async () => {
    let runs = 0;
    const seen: unknown[] = [];
    const live = await db.pod(
      { workers: 'on', fast_lane: { idle_poll_ms: [60_000] } },
      [
        {
          name: 'test:rejects',
          lane: 'fast',
          delivery_mode: 'at_most_once',
          handler: async () => {
            runs++;
            throw new JobRejected('never');
          },
          on_end: async (_job, _end, tx) => void seen.push(tx.session === outer ? 'the caller transaction' : 'its own'),
        },
      ],
      await realClock(),
    );
    let outer: unknown;
    await waitFor('the pod owns all partitions', () => live.leases.readable().length === 4);
    const work = inTransaction(live.connection, async (tx) => {
      outer = tx.session;
      await live.host.jobs.findOne({}, { session: tx.session });
      await live.sideEffect.enqueue('test:rejects', 1, {}, null);
      await waitFor('the job is dead', () => live.eventsOf('dead').length === 1);
      expect(ambientTx()).toBe(tx);
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(seen).toEqual(['its own']);
    expect(await live.jobs.findOne({})).toMatchObject({ status: 'DEAD' });
    expect(runs).toBe(1);
  });
});
