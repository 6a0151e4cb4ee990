/** The admin routes that list, show, retry, skip and cancel jobs, tested with a real server, guard and database. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import { partitionOf } from '../../src/jobs/enqueue/build_job.js';
import { deleteJobInStatus, retryDeadJob } from '../../src/jobs/store/admin_job_actions.store.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';

const database = new TestDatabase();
const sent: string[] = [];
let fail = false;
/** If set, the next handler call runs this callback once before it returns. */
let whileSending: (() => Promise<void>) | undefined;
let admin: AdminApp;

const TARGETS = [
  {
    name: 'orders:ship',
    lane: 'fast' as const,
    max_attempts: 1,
    redact: ['card.number', 'items.*.pin'],
    redact_headers: ['authorization'],
    handler: async (job: { id: string }) => {
      if (fail) throw new Error('no');
      const work = whileSending;
      whileSending = undefined;
      await work?.();
      sent.push(job.id);
    },
  },
  { name: 'reports:build', lane: 'long' as const, handler: async () => undefined },
];

/**
 * Returns the revision counter (`rev`) of each partition. Tests compare the values before and after an action. They
 * must not reset the counters, because the pod caches the last value that it read.
 */
const revs = async (): Promise<number[]> =>
  (await admin.pod.collections.partitions.find({}, { sort: { partition: 1 } }).toArray()).map(({ rev }) => rev);
const idOf = (job: { _id: { toHexString(): string } }): string => job._id.toHexString();
const statusesOf = (responses: readonly { status: number }[]): number[] =>
  responses.map(({ status }) => status).sort((a, b) => a - b);

beforeAll(async () => {
  admin = await AdminApp.start(database, { targets: TARGETS, jobs: { admin: { count_limit: 50 } } });
});
afterEach(async () => {
  fail = false;
  whileSending = undefined;
  sent.length = 0;
  admin.pod.events.length = 0;
  await admin.pod.jobs.deleteMany({});
  await admin.pod.collections.audit.deleteMany({});
  await admin.pod.collections.partitions.updateMany({}, { $set: { inflight: [] } });
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

describe('GET /jobs', () => {
  it('lists jobs newest first with paging fields, without payload or history', async () => {
    const docs = await admin.insertMany([
      { status: 'DEAD', last_error: 'no', history: [] },
      { key: 'K' },
      { lane: 'long', target: 'reports:build' },
    ]);
    const { body } = await admin.get('/jobs').expect(200);
    expect(body).toMatchObject({ total: 3, total_at_least: false, page: 1, limit: 100 });
    expect(body.data.map((job: { _id: string }) => job._id)).toEqual(docs.map(idOf).reverse());
    expect(JSON.stringify(body)).not.toContain('never in a list');
    expect(body.data[0]).not.toHaveProperty('payload');
    expect(body.data[2]).not.toHaveProperty('history');
    expect(body.data[2]).toMatchObject({ status: 'DEAD', last_error: 'no', dedupe_key: idOf(docs[0]!) });
    expect(body).not.toHaveProperty('next_cursor');
  });

  it.each([
    ['status', 'DEAD', 2],
    ['target', 'reports:build', 1],
    ['code', 'other', 1],
    ['key', 'K', 2],
  ])('filters by %s', async (name, value, count) => {
    await admin.insertMany([
      { status: 'DEAD', key: 'K', version: 1 },
      { status: 'DEAD', code: 'other' },
      { key: 'K', version: 2 },
      { lane: 'long', target: 'reports:build' },
    ]);
    const { body } = await admin.get(`/jobs?${name}=${encodeURIComponent(value)}`).expect(200);
    expect([body.data.length, body.total]).toEqual([count, count]);
    for (const job of body.data as Record<string, unknown>[]) expect(job[name]).toBe(value);
  });

  it('combines all filters', async () => {
    await admin.insertMany([
      { status: 'DEAD', key: 'K', code: 'a' },
      { status: 'DEAD', key: 'K', code: 'b' },
    ]);
    const { body } = await admin.get('/jobs?status=DEAD&target=orders:ship&code=a&key=K').expect(200);
    expect(body).toMatchObject({ total: 1, data: [{ code: 'a' }] });
  });

  it('returns each job once by page, and by cursor even while jobs are added', async () => {
    const docs = await admin.insertMany(Array.from({ length: 7 }, () => ({})));
    const expected = docs.map(idOf).reverse();
    const byPage: string[] = [];
    for (const page of [1, 2, 3]) {
      const { body } = await admin.get(`/jobs?limit=3&page=${page}`).expect(200);
      expect(body).toMatchObject({ page, limit: 3, total: 7 });
      byPage.push(...body.data.map((job: { _id: string }) => job._id));
    }
    expect(byPage).toEqual(expected);

    const byCursor: string[] = [];
    let cursor: string | undefined;
    do {
      const { body } = await admin.get(`/jobs?limit=3${cursor ? `&cursor=${cursor}` : ''}`).expect(200);
      byCursor.push(...body.data.map((job: { _id: string }) => job._id));
      cursor = body.next_cursor;
      await admin.insert({});
    } while (cursor);
    expect(byCursor).toEqual(expected);
  });

  it('stops counting at count_limit and marks the total as "at least"', async () => {
    await admin.insertMany(Array.from({ length: 60 }, () => ({ status: 'DEAD' as const })));
    const { body } = await admin.get('/jobs?status=DEAD&limit=1').expect(200);
    expect(body).toMatchObject({ total: 50, total_at_least: true });
    expect((await admin.get('/jobs?status=DEAD&key=none').expect(200)).body).toMatchObject({
      total: 0,
      total_at_least: true,
    });
    expect((await admin.get('/jobs?status=PENDING').expect(200)).body).toMatchObject({
      total: 0,
      total_at_least: false,
    });
  });

  it.each([
    ['', 'code=rare'],
    ['status=PENDING', 'code=rare'],
    ['status=DEAD', 'target=orders:ship&key=K'],
  ])(
    'scans at most count_limit jobs per request for an unindexed filter (%s) and returns a cursor',
    async (status, rest) => {
      const docs = status === 'status=DEAD' ? { status: 'DEAD' as const } : {};
      const [wanted] = await admin.insertMany([{ ...docs, key: 'K', code: 'rare' }]);
      await admin.insertMany(Array.from({ length: 120 }, () => docs));
      const pages: unknown[][] = [];
      let cursor: string | undefined;
      do {
        const { body } = await admin.get(`/jobs?${status}&${rest}${cursor ? `&cursor=${cursor}` : ''}`).expect(200);
        pages.push(body.data.map((job: { _id: string }) => job._id));
        cursor = body.next_cursor;
      } while (cursor);
      expect(pages).toEqual([[], [], [idOf(wanted!)]]);
    },
  );

  it('returns no cursor after the last job, even if the page is full', async () => {
    await admin.insertMany(Array.from({ length: 10 }, (_, i) => ({ key: i < 4 ? 'K' : 'other' })));
    for (const limit of [3, 4, 5]) {
      const { body } = await admin.get(`/jobs?key=K&limit=${limit}`).expect(200);
      expect([body.data.length, 'next_cursor' in body]).toEqual([Math.min(limit, 4), limit === 3]);
    }
  });

  it('lists the waiting jobs of a key in run order, regardless of newer jobs', async () => {
    const partition = partitionOf('DO-7', 4);
    const of = { key: 'DO-7', order_key: 'DO-7', partition };
    const [second, first, dead, long] = await admin.insertMany([
      { ...of, version: 2 },
      { ...of, version: 1 },
      { ...of, version: 0, status: 'DEAD' },
      { ...of, lane: 'long', target: 'reports:build' },
    ]);
    await admin.insertMany(Array.from({ length: 20 }, () => ({})));
    const all = [first!, second!, long!, dead!].map(idOf);
    expect((await admin.get('/jobs?key=DO-7').expect(200)).body).toMatchObject({ total: 4, total_at_least: false });
    for (const limit of [1, 2, 3, 4, 5]) {
      const seen: string[] = [];
      let cursor: string | undefined;
      do {
        const { body } = await admin
          .get(`/jobs?key=DO-7&limit=${limit}${cursor ? `&cursor=${cursor}` : ''}`)
          .expect(200);
        seen.push(...body.data.map((job: { _id: string }) => job._id));
        cursor = body.next_cursor;
      } while (cursor);
      expect(seen).toEqual(all);
    }
    const second_page = await admin.get('/jobs?key=DO-7&limit=3&page=2').expect(200);
    expect(second_page.body.data.map((job: { _id: string }) => job._id)).toEqual(all.slice(3));

    await admin.insertMany(Array.from({ length: 120 }, () => ({})));
    for (const query of ['key=DO-7', 'key=DO-7&status=PENDING', 'key=DO-7&target=orders:ship']) {
      const { body } = await admin.get(`/jobs?${query}`).expect(200);
      expect(body.data.map((job: { _id: string }) => job._id)).toEqual(all.slice(0, 2));
    }
  });

  it('lists the waiting jobs of a target, regardless of newer jobs of other targets', async () => {
    const long = { target: 'reports:build', lane: 'long' } as const;
    const wanted = await admin.insertMany([
      { key: 'A', order_key: 'A', version: 1 },
      { key: 'A', order_key: 'A', version: 2 },
      { key: 'B', order_key: 'B' },
      { ...long, target: 'orders:ship' },
      { ...long, target: 'orders:ship' },
    ]);
    await admin.insertMany(Array.from({ length: 120 }, () => long));
    for (const limit of [1, 2, 3, 4, 5, 6]) {
      const seen: string[] = [];
      let cursor: string | undefined;
      do {
        const query = `status=PENDING&target=orders:ship&limit=${limit}${cursor ? `&cursor=${cursor}` : ''}`;
        const { body } = await admin.get(`/jobs?${query}`).expect(200);
        expect(body).toMatchObject({ total: 5, total_at_least: false });
        seen.push(...body.data.map((job: { _id: string }) => job._id));
        cursor = body.next_cursor;
      } while (cursor);
      expect(seen).toEqual(wanted.map(idOf));
    }
    const { body } = await admin.get('/jobs?status=PENDING&target=reports:build&limit=1').expect(200);
    expect(body).toMatchObject({ total: 50, total_at_least: true });
    expect(body.data[0]).not.toHaveProperty('outcome_token');
    await admin.get(`/jobs?status=PENDING&target=orders:ship&cursor=${'a'.repeat(16)}`).expect(400);
  });

  it.each(['', '&target=orders:ship'])('lists the most recently failed dead jobs first%s', async (filter) => {
    const at = (ms: number) => ({ status: 'DEAD' as const, closed_at: new Date(admin.clock.now().getTime() + ms) });
    const docs = await admin.insertMany([at(30), at(10), at(20), at(20), at(40)]);
    const seen: string[] = [];
    let cursor: string | undefined;
    do {
      const { body } = await admin
        .get(`/jobs?status=DEAD&limit=2${filter}${cursor ? `&cursor=${cursor}` : ''}`)
        .expect(200);
      seen.push(...body.data.map((job: { _id: string }) => job._id));
      cursor = body.next_cursor;
    } while (cursor);
    expect(seen).toEqual([4, 0, 3, 2, 1].map((index) => idOf(docs[index]!)));
  });

  it('needs two database commands', async () => {
    await admin.insertMany([{}, { status: 'DEAD' }]);
    const names = await admin.pod.commandsOf(() => admin.get('/jobs?status=DEAD').expect(200));
    expect(names.sort()).toEqual(['aggregate', 'find']);
  });
});

it('responses contain no fencing tokens', async () => {
  const secret = 'fence';
  const job = await admin.insert({ status: 'DEAD', claim_token: secret, outcome_token: secret, running_code: secret });
  const responses = [
    await admin.get('/jobs').expect(200),
    await admin.get(`/jobs/${idOf(job)}`).expect(200),
    await admin.post(`/jobs/${idOf(job)}/retry`).expect(200),
  ];
  for (const { body } of responses) expect(JSON.stringify(body)).not.toContain(secret);
});

describe('GET /jobs/:id', () => {
  it('shows payload, headers, progress and history with secret parts masked', async () => {
    // To explain why the job waits, the route reads the partitions, the pods and the paused targets.
    const waitReasonQueries = ['find', 'find', 'find'];
    const at = admin.clock.now();
    const job = await admin.insert({
      payload: {
        card: { number: '4111', name: 'Ada' },
        items: [
          { sku: 'T', pin: '1' },
          { sku: 'U', pin: '2' },
        ],
      },
      headers: { event_id: 'e-1', Authorization: 'Bearer x' },
      progress: { percent: 40, at },
      history: [{ at, pod: 'p', ms: 5, class: 'answered', error: 'no' }],
    });
    let body: unknown;
    const names = await admin.pod.commandsOf(async () => {
      ({ body } = await admin.get(`/jobs/${idOf(job)}`).expect(200));
    });
    expect(names).toEqual(['find', ...waitReasonQueries]);
    expect(body).toMatchObject({
      _id: idOf(job),
      payload: {
        card: { number: '[redacted]', name: 'Ada' },
        items: [
          { sku: 'T', pin: '[redacted]' },
          { sku: 'U', pin: '[redacted]' },
        ],
      },
      headers: { event_id: 'e-1', Authorization: '[redacted]' },
      progress: { percent: 40 },
      history: [{ pod: 'p', ms: 5, class: 'answered', error: 'no' }],
    });
  });

  it('redacts the whole payload if this pod does not know the target and its redact paths', async () => {
    const job = await admin.insert({ target: 'elsewhere:x' });
    expect((await admin.get(`/jobs/${idOf(job)}`).expect(200)).body).toMatchObject({ payload: '[redacted]' });
  });

  it.each(['65f1c0ffee65f1c0ffee65f1', 'nonsense', 'stats%00'])('returns 404 for %s', async (id) => {
    const { body } = await admin.get(`/jobs/${id}`).expect(404);
    expect(body).toEqual({ statusCode: 404, code: 'not_found', message: [expect.any(String)] });
  });
});

describe('POST /jobs/:id/retry', () => {
  it('resets the attempts of a dead job, keeps its outcome token, and runs it again', async () => {
    await admin.pod.leases.heartbeat();
    fail = true;
    await admin.pod.sideEffect.enqueue('orders:ship', { n: 1 }, { key: 'K' });
    await admin.pod.drain();
    const dead = (await admin.pod.jobs.findOne({ status: 'DEAD' }))!;
    fail = false;
    admin.clock.advance(5_000);
    const rev = (await admin.pod.collections.partitions.findOne({ partition: dead.partition }))!.rev;

    const enqueued = admin.pod.eventsOf('enqueued').length;

    const { body } = await admin.post(`/jobs/${idOf(dead)}/retry`, { reason: 'fixed' }).expect(200);
    expect(body).toMatchObject({
      _id: idOf(dead),
      status: 'PENDING',
      attempts: 0,
      crashes: 0,
      next_run_at: admin.clock.now().toISOString(),
    });
    expect(dead.outcome_token).toEqual(expect.any(String));
    expect(await admin.find(dead)).toMatchObject({ outcome_token: dead.outcome_token });
    for (const gone of ['payload', 'closed_at', 'expire_at']) expect(body).not.toHaveProperty(gone);
    const partition = await admin.pod.collections.partitions.findOne({ partition: dead.partition });
    expect(partition?.rev).toBe(rev + 1);
    expect(await admin.audit()).toEqual([
      { actor: 'ada', action: 'job.retry', subject: idOf(dead), count: 1, reason: 'fixed' },
    ]);
    expect(admin.pod.eventsOf('hinted').at(-1)?.cells).toEqual([
      { target: 'orders:ship', partition: dead.partition, lane: 'fast' },
    ]);
    expect(admin.pod.eventsOf('retried')).toMatchObject([
      { rows: [{ id: idOf(dead), code: 'orders:ship', attempts: 0 }] },
    ]);
    expect(admin.pod.eventsOf('enqueued')).toHaveLength(enqueued);

    await admin.pod.leases.heartbeat();
    await admin.pod.drain();
    expect(sent).toEqual([idOf(dead)]);
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
  });

  it('runs the retried job before later versions that the worker has already read', async () => {
    await admin.pod.leases.heartbeat();
    for (const version of [2, 3]) await admin.pod.sideEffect.enqueue('orders:ship', {}, { key: 'K', version });
    const [second, third] = await admin.pod.jobs.find({}, { sort: { version: 1 } }).toArray();
    const { partition } = second!;
    const first = await admin.insert({ key: 'K', order_key: 'K', version: 1, status: 'DEAD', partition });
    whileSending = async () => void (await admin.post(`/jobs/${idOf(first)}/retry`).expect(200));
    await admin.pod.drain();
    expect(sent).toEqual([second!, first, third!].map(idOf));
  });

  it('clears the claim, cancel request and expiry of a long-lane job without changing partitions', async () => {
    const at = admin.clock.now();
    const job = await admin.insert({
      lane: 'long',
      target: 'reports:build',
      status: 'DEAD',
      crashes: 5,
      expire_at: at,
      claimed_by: 'p',
      claim_token: 't',
      lease_until: at,
      started_at: at,
      running_code: 'c',
      cancel_requested: { at, actor: 'x', reason: 'y' },
    });
    const before = await revs();
    await admin.post(`/jobs/${idOf(job)}/retry`).expect(200);
    const after = (await admin.find(job))!;
    expect(after).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    const gone: (keyof JobDoc)[] = ['expire_at', 'claimed_by', 'claim_token', 'lease_until', 'started_at'];
    for (const field of [...gone, 'running_code', 'cancel_requested', 'closed_at', 'death'] as const)
      expect(after).not.toHaveProperty(field);
    expect(await revs()).toEqual(before);
  });

  it.each(['PENDING', 'RUNNING', 'DONE'] as const)(
    'returns 409 invalid_status for a %s job and changes nothing',
    async (status) => {
      const job = await admin.insert({ status });
      for (const action of ['retry', 'skip']) {
        const { body } = await admin.post(`/jobs/${idOf(job)}/${action}`).expect(409);
        expect(body).toEqual({
          statusCode: 409,
          code: 'invalid_status',
          message: [`the job is ${status}, expected DEAD`],
        });
      }
      expect(await admin.find(job)).toEqual(job);
      expect(await admin.audit()).toEqual([]);
    },
  );

  it.each(['retry', 'skip'])(
    '%s returns 409 if the job became DEAD again after the given closed_at',
    async (action) => {
      fail = true;
      const seen = await admin.insert({ status: 'DEAD' });
      const of = ({ closed_at }: JobDoc) => ({ closed_at: closed_at!.toISOString() });
      admin.clock.advance(5_000);
      await admin.post(`/jobs/${idOf(seen)}/retry`, of(seen)).expect(200);
      await admin.pod.leases.heartbeat();
      await admin.pod.drain();
      const again = (await admin.find(seen))!;
      expect(again.status).toBe('DEAD');

      const { body } = await admin.post(`/jobs/${idOf(seen)}/${action}`, of(seen)).expect(409);
      expect(body).toMatchObject({
        code: 'died_again',
        message: ['the job was retried and has become DEAD again; check its new error first'],
      });
      expect(await admin.find(seen)).toEqual(again);
      expect(await admin.audit()).toHaveLength(1);
      await admin.post(`/jobs/${idOf(seen)}/${action}`, of(again)).expect(200);
    },
  );

  it('does not change a job that becomes DEAD again between the read and the write', async () => {
    const job = await admin.insert({ status: 'DEAD' });
    const { connection, host } = admin.pod;
    const seen = new Date(job.closed_at!.getTime() - 1);
    await inTransaction(connection, async ({ session }) => {
      expect(await retryDeadJob(session, host, job, admin.clock.now(), seen)).toBeUndefined();
      expect(await deleteJobInStatus(session, host, job, 'DEAD', seen)).toBeUndefined();
    });
    expect(await admin.find(job)).toEqual(job);
  });

  it.each(['retry', 'skip', 'cancel'])('returns 404 for %s with an unknown or malformed id', async (action) => {
    for (const id of ['65f1c0ffee65f1c0ffee65f1', 'nonsense', 'x'.repeat(10_000)]) {
      const { body } = await admin.post(`/jobs/${id}/${action}`).expect(404);
      expect(body).toMatchObject({ statusCode: 404, code: 'not_found' });
    }
  });

  it('lets one of 20 concurrent requests succeed and writes one audit entry', async () => {
    const job = await admin.insert({ status: 'DEAD' });
    const responses = await Promise.all(Array.from({ length: 20 }, () => admin.post(`/jobs/${idOf(job)}/retry`)));
    expect(statusesOf(responses)).toEqual([200, ...Array.from({ length: 19 }, () => 409)]);
    expect(await admin.audit()).toHaveLength(1);
    expect(await admin.find(job)).toMatchObject({ status: 'PENDING', attempts: 0 });
  });
});

describe('POST /jobs/:id/skip', () => {
  it('deletes a dead job, emits an event and writes an audit entry', async () => {
    const job = await admin.insert({ status: 'DEAD' });
    const { body } = await admin.post(`/jobs/${idOf(job)}/skip`, {}).expect(200);
    expect(body).toEqual({ _id: idOf(job), skipped: true });
    expect(await admin.find(job)).toBeNull();
    expect(await admin.audit()).toEqual([{ actor: 'ada', action: 'job.skip', subject: idOf(job), count: 1 }]);
    expect(admin.pod.eventsOf('skipped')).toMatchObject([{ rows: [{ id: idOf(job), code: 'ship' }] }]);
  });

  it('lets exactly one of a concurrent skip and retry succeed', async () => {
    for (let round = 0; round < 8; round++) {
      const job = await admin.insert({ status: 'DEAD' });
      const calls = [admin.post(`/jobs/${idOf(job)}/retry`), admin.post(`/jobs/${idOf(job)}/skip`)];
      const responses = await Promise.all(calls);
      const [winner, loser] = [...responses].sort((a, b) => a.status - b.status);
      expect(winner!.status).toBe(200);
      expect([404, 409]).toContain(loser!.status);
      const skipped = responses[1]!.status === 200;
      expect(await admin.find(job)).toEqual(skipped ? null : expect.objectContaining({ status: 'PENDING' }));
    }
    expect(await admin.audit()).toHaveLength(8);
  });
});

describe('POST /jobs/:id/cancel', () => {
  it('deletes a waiting job and releases the later jobs of its key, but not before their own due time', async () => {
    const now = admin.clock.now();
    const later = new Date(now.getTime() + 60_000);
    const future = new Date(now.getTime() + 30_000);
    const key = { key: 'K', order_key: 'K' };
    const own = new Date(now.getTime() + 45_000);
    const [head, follower, postponed, retrying, deferred, otherKey] = await admin.insertMany([
      { ...key, version: 1, attempts: 2, next_run_at: later },
      { ...key, version: 2, next_run_at: later },
      { ...key, version: 3, run_at: future, next_run_at: later },
      { ...key, version: 4, attempts: 1, next_run_at: own },
      { ...key, version: 5, attempts: 1, next_run_at: later },
      { key: 'L', version: 1, next_run_at: later },
    ]);
    const [rev] = await revs();
    const { body } = await admin.post(`/jobs/${idOf(head!)}/cancel`, { reason: 'withdrawn' }).expect(200);
    expect(body).toEqual({ _id: idOf(head!), cancelled: true, state: 'deleted' });
    expect(await admin.find(head!)).toBeNull();
    expect((await admin.find(follower!))?.next_run_at).toEqual(now);
    expect((await admin.find(postponed!))?.next_run_at).toEqual(future);
    expect((await admin.find(retrying!))?.next_run_at).toEqual(own);
    expect((await admin.find(deferred!))?.next_run_at).toEqual(now);
    expect((await admin.find(otherKey!))?.next_run_at).toEqual(later);
    expect(await admin.audit()).toEqual([
      { actor: 'ada', action: 'job.cancel', subject: idOf(head!), count: 1, reason: 'withdrawn' },
    ]);
    expect(admin.pod.eventsOf('cancelled')).toHaveLength(1);
    expect(admin.pod.eventsOf('hinted')).toHaveLength(1);
    expect(admin.pod.eventsOf('enqueued')).toEqual([]);
    expect((await revs())[0]).toBe(rev! + 1);
  });

  it('keeps later jobs deferred if the cancelled job was not the first of its key', async () => {
    const later = new Date(admin.clock.now().getTime() + 60_000);
    const key = { key: 'K', order_key: 'K', next_run_at: later };
    const [, second, third] = await admin.insertMany([
      { ...key, version: 1, attempts: 1 },
      { ...key, version: 2 },
      { ...key, version: 3 },
    ]);
    await admin.post(`/jobs/${idOf(second!)}/cancel`).expect(200);
    expect((await admin.find(third!))?.next_run_at).toEqual(later);
  });

  it('returns 409 in_flight while the job is being sent, and succeeds once its outcome is written', async () => {
    const job = await admin.insert({});
    const marker = {
      target: job.target,
      mode: 'at_most_once' as const,
      token: 'm1',
      ids: [job._id],
      at: admin.clock.now(),
    };
    await admin.pod.collections.partitions.updateOne({ partition: 0 }, { $set: { inflight: [marker] } });
    const before = await revs();
    const { body } = await admin.post(`/jobs/${idOf(job)}/cancel`).expect(409);
    expect(body).toMatchObject({ statusCode: 409, code: 'in_flight' });
    expect(await admin.find(job)).toEqual(job);
    expect(await revs()).toEqual(before);
    expect(await admin.audit()).toEqual([]);

    await admin.pod.jobs.updateOne({ _id: job._id }, { $set: { outcome_token: 'm1' } });
    await admin.post(`/jobs/${idOf(job)}/cancel`).expect(200);
  });

  it('does not run a cancelled job that the worker has already read', async () => {
    await admin.pod.leases.heartbeat();
    for (const version of [1, 2]) await admin.pod.sideEffect.enqueue('orders:ship', {}, { key: 'K', version });
    const [first, second] = await admin.pod.jobs.find({}, { sort: { version: 1 } }).toArray();
    // While the first job runs, the worker already has the second job in memory.
    whileSending = async () => void (await admin.post(`/jobs/${idOf(second!)}/cancel`).expect(200));
    await admin.pod.drain();
    expect(sent).toEqual([idOf(first!)]);
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
  });

  it('returns 409 for a fast-lane job whose handler is running', async () => {
    await admin.pod.leases.heartbeat();
    await admin.pod.sideEffect.enqueue('orders:ship', {});
    const job = (await admin.pod.jobs.findOne({}))!;
    whileSending = async () => void (await admin.post(`/jobs/${idOf(job)}/cancel`).expect(409));
    await admin.pod.drain();
    expect(sent).toEqual([idOf(job)]);
  });

  it('returns 202 for a RUNNING job, emits cancel_requested, and keeps the first request', async () => {
    const job = await admin.insert({ lane: 'long', target: 'reports:build', status: 'RUNNING', claim_token: 't' });
    const { body } = await admin.post(`/jobs/${idOf(job)}/cancel`, { reason: 'by mistake' }).expect(202);
    expect(body).toEqual({ _id: idOf(job), cancelled: true, state: 'cancel_requested' });
    const request = { at: admin.clock.now(), actor: 'ada', reason: 'by mistake' };
    expect(await admin.find(job)).toMatchObject({ status: 'RUNNING', claim_token: 't', cancel_requested: request });
    expect(admin.pod.eventsOf('cancel_requested')).toEqual([{ type: 'cancel_requested', id: idOf(job), actor: 'ada' }]);

    await admin.post(`/jobs/${idOf(job)}/cancel`, { reason: 'again' }).expect(202);
    expect((await admin.find(job))?.cancel_requested).toEqual(request);
    expect(await admin.audit()).toHaveLength(1);
  });

  it('deletes a RUNNING job of an unregistered target one lease period after its claim expires', async () => {
    const claim = { claim_token: 't', claimed_by: 'dead', running_code: 'monthly', lease_until: admin.clock.now() };
    const job = await admin.insert({ lane: 'long', target: 'reports:gone', status: 'RUNNING', ...claim });
    await admin.post(`/jobs/${idOf(job)}/cancel`).expect(202);
    await admin.pod.sweeper.sweep();
    // The job is not deleted yet, because another pod may register its target and need to run the `on_end` hook.
    expect(await admin.find(job)).not.toBeNull();
    const lease_until = new Date(admin.clock.now().getTime() - 5 * 60_000);
    await admin.pod.jobs.updateOne({ _id: job._id }, { $set: { lease_until } });
    await admin.pod.sweeper.sweep();
    expect(await admin.find(job)).toBeNull();
    expect(admin.pod.eventsOf('cancelled')).toHaveLength(1);
  });

  it('deletes a job that moved to the fast lane between the read and the write', async () => {
    const job = await admin.insert({ lane: 'long' });
    // The admin API uses the collections in `host`. They are opened on the application's connection.
    const { jobs } = admin.pod.host;
    const findOne = jobs.findOne.bind(jobs) as typeof jobs.findOne;
    jobs.findOne = (async (...args: Parameters<typeof findOne>) => {
      jobs.findOne = findOne;
      const found = await findOne(...args);
      await jobs.updateOne({ _id: job._id }, { $set: { lane: 'fast' } });
      return found;
    }) as typeof findOne;
    await admin.post(`/jobs/${idOf(job)}/cancel`).expect(200);
    expect(await admin.find(job)).toBeNull();
  });

  it('deletes a job left in flight by a crashed pod if no live pod has its target', async () => {
    const { partitions, workers } = admin.pod.collections;
    const inserted = [await admin.insert({ target: 'orders:gone' }), await admin.insert({})];
    const [gone, known] = inserted as [JobDoc, JobDoc];
    const inflight = inserted.map(({ _id, target }) => {
      return { target, mode: 'at_most_once' as const, token: target, ids: [_id], at: admin.clock.now() };
    });
    await partitions.updateOne({ partition: 0 }, { $set: { inflight } });
    await admin.post(`/jobs/${idOf(known)}/cancel`).expect(409);

    const podInfo = { host: 'h', version: 'v', started_at: admin.clock.now(), lanes: ['fast' as const] };
    const old = { pod_id: 'old', heartbeat_at: admin.clock.now(), ...podInfo, targets: ['orders:gone'] };
    await workers.insertOne(old);
    await admin.post(`/jobs/${idOf(gone)}/cancel`).expect(409);
    await workers.deleteOne({ pod_id: 'old' });
    await admin.post(`/jobs/${idOf(gone)}/cancel`).expect(200);
    expect(await admin.find(gone)).toBeNull();
  });

  it('deletes a waiting long-lane job without changing partitions', async () => {
    const job = await admin.insert({ lane: 'long', target: 'reports:build' });
    const before = await revs();
    await admin.post(`/jobs/${idOf(job)}/cancel`).expect(200);
    expect(await admin.find(job)).toBeNull();
    expect(await revs()).toEqual(before);
  });

  it.each(['DEAD', 'DONE'] as const)('returns 409 for a %s job', async (status) => {
    const job = await admin.insert({ status });
    const { body } = await admin.post(`/jobs/${idOf(job)}/cancel`).expect(409);
    expect(body).toMatchObject({
      code: 'invalid_status',
      message: [`the job is ${status}, expected PENDING or RUNNING`],
    });
  });

  it('lets one of 10 concurrent requests succeed and returns 404 or 409 to the others', async () => {
    const job = await admin.insert({});
    const responses = await Promise.all(Array.from({ length: 10 }, () => admin.post(`/jobs/${idOf(job)}/cancel`)));
    const statuses = statusesOf(responses);
    expect(statuses.filter((status) => status === 200)).toHaveLength(1);
    expect(statuses.filter((status) => ![200, 404, 409].includes(status))).toEqual([]);
    expect(await admin.audit()).toHaveLength(1);
  });
});
