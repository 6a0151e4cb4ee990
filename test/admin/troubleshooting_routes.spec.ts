/** Admin API tests for wait reasons, dead job groups, running jobs, search, bulk cancel, history and the overview. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { request, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { JobControl } from '../../src/jobs/control/job_control.service.js';
import { JobsEvents } from '../../src/jobs/jobs.events.js';
import { deathOf } from '../../src/jobs/policy/dead_job_causes.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { openAfterProbe, pauseByEngine } from '../../src/jobs/store/target_pause.store.js';
import { ADMIN_PATH, AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';
import { waitFor } from '../support/wait_for.js';

const database = new TestDatabase();
let admin: AdminApp;
let work: () => Promise<void> = async () => undefined;

const at = (ms: number): Date => new Date(admin.clock.now().getTime() + ms);
const key = (name: string, overrides: Partial<JobDoc> = {}): Partial<JobDoc> => ({
  key: name,
  order_key: name,
  ...overrides,
});
const idOf = (job: Pick<JobDoc, '_id'>): string => job._id.toHexString();

beforeAll(async () => {
  const handler = () => work();
  admin = await AdminApp.start(database, {
    targets: [
      { name: 'orders:ship', lane: 'fast', handler, delivery_mode: 'at_least_once' },
      { name: 'mails:send', lane: 'fast', handler },
      { name: 'mails:brief', lane: 'fast', handler, keep_dead_ms: 60_000 },
      { name: 'orders:strict', lane: 'fast', handler, after_dead: 'block' },
      { name: 'schedule:nightly', lane: 'long', handler },
      { name: 'reports:build', lane: 'long', handler, max_running: 1, timeout_ms: 5_000 },
    ],
  });
  await admin.pod.leases.heartbeat();
});
afterEach(async () => {
  work = async () => undefined;
  for (const name of ['jobs', 'audit', 'targets', 'history'] as const) await admin.pod.collections[name].deleteMany({});
  await admin.pod.pause.refresh();
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

describe('wait reasons', () => {
  const soon = { next_run_at: new Date('2030-01-02') };
  const running = {
    lane: 'long',
    target: 'reports:build',
    status: 'RUNNING',
    code: 'big',
    running_code: 'big',
  } as const;

  it('lists the reason for each waiting job and counts jobs per reason', async () => {
    await admin.insertMany([
      { code: 'due' },
      key('A', { code: 'retry', attempts: 2, ...soon }),
      key('A', { code: 'behind_key', version: 1, ...soon }),
      key('B', { code: 'behind_key', version: 5 }),
      key('B', { code: 'due', version: 4 }),
      { code: 'scheduled', run_at: soon.next_run_at, ...soon },
      { code: 'rate_limited', ...soon },
      { code: 'target_paused', target: 'mails:send' },
      key('A', { code: 'target_paused', target: 'mails:send', attempts: 1, ...soon }),
      { code: 'no_owner', target: 'gone:fast' },
      { code: 'no_owner', target: 'gone:long', lane: 'long' },
      key('A', { status: 'DEAD', holds_key: true, target: 'orders:strict' }),
      key('A', { code: 'behind_dead', version: 1, target: 'orders:strict' }),
      running,
      { ...running, status: 'PENDING', code: 'big' },
      { ...running, status: 'PENDING', code: 'due' },
    ]);
    await admin.post('/targets/mails:send/pause', { reason: 'r' }).expect(200);
    const { body } = await admin.get('/jobs?status=PENDING').expect(200);
    const jobs = body.data as { code: string; wait_reason: string }[];
    for (const { code, wait_reason } of jobs) {
      expect({ code, wait_reason }).toEqual({ code, wait_reason: code === 'big' ? 'max_running' : code });
    }
    expect(jobs).toHaveLength(14);
    const { reasons } = (await admin.get('/jobs/wait_reasons').expect(200)).body;
    const counts = Object.entries(reasons as Record<string, { count: number }>).map(([name, { count }]) => [
      name,
      count,
    ]);
    expect(Object.fromEntries(counts)).toEqual({
      due: 3,
      retry: 1,
      scheduled: 1,
      rate_limited: 1,
      target_paused: 2,
      behind_key: 2,
      behind_dead: 1,
      max_running: 1,
      no_owner: 2,
    });
    const one = (await admin.get('/jobs/wait_reasons?target=mails:send').expect(200)).body;
    expect(one.reasons).toMatchObject({ target_paused: { count: 2, at_least: false }, due: { count: 0 } });
  });

  it('shows the dead job that blocks a key and the number of jobs behind it', async () => {
    const strict = { target: 'orders:strict' };
    const [dead] = await admin.insertMany([
      key('A', { ...strict, status: 'DEAD', holds_key: true, version: 1, attempts: 6, last_error: '422' }),
      key('A', { ...strict, version: 2, ...soon }),
      key('A', { ...strict, version: 3, ...soon }),
      key('B', { ...strict, version: 1, attempts: 1, ...soon }),
    ]);
    const { data } = (await admin.get('/jobs/blocked').expect(200)).body;
    expect(data).toMatchObject([
      { key: 'A', head: { _id: idOf(dead!), attempts: 6 }, reason: 'behind_dead', last_error: '422' },
      { key: 'B', head: { attempts: 1 }, reason: 'retry' },
    ]);
    expect(data[0]).toMatchObject({ followers: { count: 2, at_least: false } });
    expect(data[0]).not.toHaveProperty('until');
  });

  it('run_now makes the first job of a key due and releases the jobs behind it', async () => {
    const [head, follower] = await admin.insertMany([
      key('A', { version: 1, attempts: 2, ...soon }),
      key('A', { version: 2, ...soon }),
    ]);
    const refused = await admin.post(`/jobs/${idOf(follower!)}/run_now`).expect(409);
    expect(refused.body).toMatchObject({ code: 'behind_key' });
    const { body } = await admin.post(`/jobs/${idOf(head!)}/run_now`, { reason: 'the partner is back' }).expect(200);
    expect(body).toMatchObject({ wait_reason: 'due', attempts: 2, next_run_at: admin.clock.now().toISOString() });
    expect(await admin.audit()).toMatchObject([{ action: 'job.run_now', reason: 'the partner is back' }]);
    await admin.pod.drain();
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
    await admin.post(`/jobs/${idOf(head!)}/run_now`).expect(404);
  });

  it('run_now makes a job due that was scheduled for next year', async () => {
    const later = { run_at: new Date('2031-01-01'), next_run_at: new Date('2031-01-01') };
    const job = await admin.insert({ lane: 'long', target: 'reports:build', ...later });
    await admin.post(`/jobs/${idOf(job)}/run_now`).expect(200);
    expect(await admin.pod.longLane.runOnce()).toBe(1);
    const dead = await admin.insert({ status: 'DEAD' });
    expect((await admin.post(`/jobs/${idOf(dead)}/run_now`).expect(409)).body).toMatchObject({
      code: 'invalid_status',
    });
  });
});

describe('GET /jobs/dead/groups', () => {
  const deadJob = (last_error: string, seconds: number, overrides: Partial<JobDoc> = {}): Partial<JobDoc> => ({
    status: 'DEAD',
    last_error,
    closed_at: at(-1_000 * seconds),
    ...overrides,
  });

  it('groups jobs by error message, ignoring numbers, and paginates the groups', async () => {
    await admin.insertMany([
      ...[5, 3, 9].map((seconds) => deadJob(`order ${seconds}17 refused`, seconds)),
      deadJob('order 1 refused', 1, { code: 'other' }),
      deadJob('no route', 2, { target: 'mails:send' }),
    ]);
    const { body } = await admin.get('/jobs/dead/groups').expect(200);
    expect(body).toMatchObject({ total: 3, total_at_least: false });
    expect(body.data).toEqual([
      expect.objectContaining({ code: 'other', count: { count: 1, at_least: false } }),
      expect.objectContaining({ target: 'mails:send', error: 'no route' }),
      {
        target: 'orders:ship',
        code: 'ship',
        class: 'answered',
        error: 'order # refused',
        last_error: 'order 317 refused',
        count: { count: 3, at_least: false },
        first: at(-9_000).toISOString(),
        last: at(-3_000).toISOString(),
      },
    ]);
    const codes: string[] = [];
    for (let cursor = ''; ;) {
      const page = (await admin.get(`/jobs/dead/groups?limit=1${cursor && `&cursor=${cursor}`}`).expect(200)).body;
      codes.push(...page.data.map(({ target, code }: { target: string; code: string }) => `${target} ${code}`));
      if (!page.next_cursor) break;
      cursor = page.next_cursor;
    }
    expect(codes.sort()).toEqual(['mails:send ship', 'orders:ship other', 'orders:ship ship']);
    const only = await admin.get('/jobs/dead/groups?target=mails:send').expect(200);
    expect(only.body.data).toHaveLength(1);
    await admin.get('/jobs/dead/groups?cursor=x').expect(400);
  });

  it('returns fields that work as filters for the list and bulk routes', async () => {
    await admin.insertMany([deadJob('order 1 refused', 1), deadJob('order 2 refused', 2), deadJob('other', 3)]);
    const { error, code, target, class: failureClass } = (await admin.get('/jobs/dead/groups')).body.data[0];
    const query = new URLSearchParams({ status: 'DEAD', target, code, class: failureClass, error }).toString();
    expect((await admin.get(`/jobs?${query}`).expect(200)).body).toMatchObject({ total: 2 });
    const filter = { target, code, class: failureClass, error };
    const { body } = await admin.post('/jobs/bulk/retry', { filter, dry_run: true }).expect(200);
    expect(body).toMatchObject({ remaining: 2 });
  });
});

it('GET /jobs applies from and to to the sort field', async () => {
  await admin.insertMany(
    [5, 3, 1].map((minutes) => ({ status: 'DEAD' as const, version: minutes, closed_at: at(-60_000 * minutes) })),
  );
  const versions = async (query: string) =>
    (await admin.get(`/jobs?status=DEAD&${query}`).expect(200)).body.data.map(({ version }: JobDoc) => version);
  expect(await versions(`from=${at(-200_000).toISOString()}`)).toEqual([1, 3]);
  expect(await versions(`from=${at(-200_000).toISOString()}&to=${at(-100_000).toISOString()}`)).toEqual([3]);
  expect(await versions('sort=created_at')).toEqual([1, 3, 5]);
  expect(await versions('sort=created_at&to=2020-01-01T00:00:00Z')).toEqual([]);
  await admin.get('/jobs?status=PENDING&sort=closed_at').expect(400);
});

describe('GET /jobs/running', () => {
  it('lists the running jobs of both lanes with pod, start time and timeout', async () => {
    let end = (): void => undefined;
    work = () => new Promise((resolve) => (end = resolve));
    await admin.insertMany([key('K'), { lane: 'long', target: 'reports:build' }]);
    await admin.pod.longLane.startOnce();
    const endLong = end;
    const sending = admin.pod.lane.runOnce();
    while (end === endLong) await new Promise(setImmediate);
    const { body } = await admin.get('/jobs/running').expect(200);
    const pod = expect.any(String);
    const since = admin.clock.now().toISOString();
    expect(body.data).toEqual(
      expect.arrayContaining([
        expect.objectContaining({ lane: 'fast', target: 'orders:ship', key: 'K', pod, since, attempts: 0 }),
        expect.objectContaining({ lane: 'long', target: 'reports:build', pod, since, timeout_ms: 5_000 }),
      ]),
    );
    expect(JSON.stringify(body)).not.toContain('token');
    expect((await admin.get('/jobs/running?target=reports:build')).body).toMatchObject({ total: 1 });
    end();
    endLong();
    await sending;
    await admin.pod.longLane.idle();
    expect((await admin.get('/jobs/running')).body).toMatchObject({ data: [], total: 0 });
  });
});

describe('GET /search', () => {
  const search = async (q: string) => {
    const { body } = await admin.get(`/search?q=${encodeURIComponent(q)}`).expect(200);
    return (body.data as { code: string; found_by: string }[])
      .map(({ code, found_by }) => `${code} ${found_by}`)
      .sort();
  };

  it('finds waiting, running, dead and finished jobs', async () => {
    const trace_id = '4bf92f3577b34da6a3ce929d0e0e4736';
    const [dead] = await admin.insertMany([
      key('DO-1', { code: 'dead', status: 'DEAD', trace_id }),
      key('DO-1', { code: 'done', status: 'DONE', closed_at: at(0) }),
      key('DO-1', { code: 'waits' }),
      key('DO-1', { code: 'runs', status: 'RUNNING', lane: 'long', trace_id }),
      key('DO-2', { code: 'other', dedupe_key: 'invoice:7' }),
      key('DO-3', { code: 'long', lane: 'long' }),
    ]);
    expect(await search('DO-1')).toEqual(['dead key', 'done key', 'runs key', 'waits key']);
    expect(await search(idOf(dead!))).toEqual(['dead id']);
    expect(await search('invoice:7')).toEqual(['other dedupe_key']);
    expect(await search(trace_id)).toEqual(['dead trace_id', 'runs trace_id']);
    expect(await search('DO-3')).toEqual(['long key']);
    expect(await search('done')).toEqual(['done code']);
    expect(await search('nothing')).toEqual([]);
  });

  it('includes long-lane and dead jobs even if many other jobs of the key are waiting', async () => {
    await admin.insertMany([
      key('DO-1', { code: 'dead', status: 'DEAD', created_at: at(-60_000) }),
      ...Array.from({ length: 60 }, (_, version) => key('DO-1', { code: 'waits', version })),
      key('DO-1', { code: 'long', lane: 'long', target: 'reports:build' }),
    ]);
    expect([...new Set(await search('DO-1'))]).toEqual(['dead key', 'long key', 'waits key']);
  });

  it('finds dead and waiting jobs by key or trace id even if many finished jobs match', async () => {
    const trace_id = '4bf92f3577b34da6a3ce929d0e0e4736';
    const jobWith = (code: string, overrides: Partial<JobDoc>): Partial<JobDoc> =>
      key('DO-1', { code, trace_id, ...overrides });
    await admin.insertMany([
      jobWith('dead', { status: 'DEAD', closed_at: at(-60_000) }),
      ...Array.from({ length: 50 }, () => jobWith('done', { status: 'DONE', closed_at: at(0) })),
      jobWith('waits', {}),
    ]);
    expect([...new Set(await search('DO-1'))]).toEqual(['dead key', 'done key', 'waits key']);
    expect([...new Set(await search(trace_id))]).toEqual(['dead trace_id', 'done trace_id', 'waits trace_id']);
  });
});

describe('bulk actions', () => {
  it('cancel deletes waiting jobs, leaves in-flight jobs, and writes an audit entry', async () => {
    let end = (): void => undefined;
    work = () => new Promise((resolve) => (end = resolve));
    const [sent] = await admin.insertMany([key('A', { version: 1 })]);
    const sending = admin.pod.lane.runOnce();
    while ((await admin.get('/jobs/running')).body.total === 0) await new Promise(setImmediate);
    await admin.insertMany([
      ...Array.from({ length: 150 }, () => ({})),
      key('A', { version: 2 }),
      { code: 'other' },
      { target: 'mails:send' },
    ]);
    const cancel = async (overrides: object) =>
      (
        await admin
          .post('/jobs/bulk/cancel', { filter: { target: 'orders:ship', code: 'ship' }, ...overrides })
          .expect(200)
      ).body;
    expect(await cancel({ dry_run: true })).toMatchObject({ changed: 0, remaining: 152 });
    expect(await cancel({ limit: 100 })).toMatchObject({ remaining: 52 });
    const last = await cancel({ reason: 'a loop' });
    expect(last).toMatchObject({ remaining: 0, in_flight: 1, in_flight_ids: [idOf(sent!)] });
    const left = await admin.pod.jobs.find({}, { sort: { _id: 1 } }).toArray();
    expect(left.map(({ _id }) => _id.toHexString())[0]).toBe(idOf(sent!));
    expect(left.map(({ target, code }) => `${target} ${code}`)).toEqual([
      'orders:ship ship',
      'orders:ship other',
      'mails:send ship',
    ]);
    end();
    await sending;
    work = async () => undefined;
    await admin.pod.drain();
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
    expect(await admin.audit()).toContainEqual(expect.objectContaining({ action: 'jobs.cancel', reason: 'a loop' }));
    await admin.post('/jobs/bulk/cancel', { filter: { code: 'ship' } }).expect(400);
  });

  it.each(['cancel', 'retry', 'skip'])(
    '%s stops at its time limit and reports how many jobs remain',
    async (action) => {
      const dead = action === 'cancel' ? {} : { status: 'DEAD' as const, closed_at: at(-1) };
      await admin.insertMany(Array.from({ length: 350 }, () => dead));
      // Make each batch of 100 jobs take 6 s. A cancel emits one event per job, so each event adds 60 ms. A retry or
      // skip emits one event per batch.
      const slow = admin.app.get(JobsEvents).on(({ type }) => {
        if (type === 'cancelled') admin.clock.advance(60);
        if (type === 'retried' || type === 'skipped') admin.clock.advance(6_000);
      });
      const call = async () =>
        (await admin.post(`/jobs/bulk/${action}`, { filter: { target: 'orders:ship' } }).expect(200)).body;
      expect(await call()).toMatchObject({ changed: 200, remaining: 150 });
      expect(await call()).toMatchObject({ changed: 150, remaining: 0 });
      slow();
      await admin.pod.leases.heartbeat();
    },
  );

  it.each(['cancel', 'retry'])('%s stops scanning a large backlog at its time limit', async (action) => {
    const dead = action === 'cancel' ? {} : { status: 'DEAD' as const };
    await admin.insertMany(Array.from({ length: 10_500 }, () => dead));
    const slow = ({ commandName }: { commandName: string }): void => {
      if (['find', 'aggregate'].includes(commandName)) admin.clock.advance(6_000);
    };
    const client = admin.pod.connection.getClient().on('commandStarted', slow);
    const input = { filter: { target: 'orders:ship', code: 'rare' }, dry_run: true };
    const { body } = await admin.post(`/jobs/bulk/${action}`, input).expect(200);
    client.off('commandStarted', slow);
    expect(body).toMatchObject({ changed: 0, remaining: 0, remaining_at_least: true });
    await admin.pod.leases.heartbeat();
  });

  it('cancel continues from the cursor to reach jobs behind many non-matching ones', async () => {
    await admin.insertMany(Array.from({ length: 2_000 }, () => ({ code: 'other' })));
    await admin.insertMany(Array.from({ length: 10 }, () => ({ code: 'rare' })));
    const slow = ({ commandName }: { commandName: string }): void => {
      if (commandName === 'find') admin.clock.advance(6_000);
    };
    const client = admin.pod.connection.getClient().on('commandStarted', slow);
    const filter = { target: 'orders:ship', code: 'rare' };
    let result = { changed: 0, remaining: 0, remaining_at_least: true, next_cursor: undefined as string | undefined };
    for (let calls = 0; calls < 10 && (result.remaining > 0 || result.remaining_at_least); calls++) {
      const input = { filter, cursor: result.next_cursor };
      result = (await admin.post('/jobs/bulk/cancel', input).expect(200)).body;
    }
    client.off('commandStarted', slow);
    expect(result).toMatchObject({ remaining: 0, remaining_at_least: false });
    expect(await admin.pod.jobs.distinct('code')).toEqual(['other']);
    await admin.pod.leases.heartbeat();
  });

  it.each(['fast', 'long'] as const)(
    'cancel continues after a locked job in the middle of a page: %s lane',
    async (lane) => {
      const [locked] = await admin.insertMany(Array.from({ length: 5 }, () => ({ lane })));
      const others = new StuckTransactions(database);
      await others.hold('jobs', { _id: locked!._id });
      const cancel = async (overrides: object) =>
        (await admin.post('/jobs/bulk/cancel', { filter: { target: 'orders:ship' }, ...overrides }).expect(200)).body;
      const first = await cancel({ limit: 2 });
      expect(first).toMatchObject({ changed: 1, remaining: 3, in_flight_ids: [idOf(locked!)] });
      await others.end();
      expect(await cancel({ cursor: first.next_cursor })).toMatchObject({ changed: 3, remaining: 0, in_flight: 0 });
      expect((await admin.pod.jobs.find().toArray()).map(idOf)).toEqual([idOf(locked!)]);
    },
  );

  it('cancel deletes jobs left in flight by a crashed pod if no live pod has their target', async () => {
    const { partitions } = admin.pod.collections;
    const [gone, known] = await admin.insertMany([{ target: 'orders:gone' }, {}]);
    const inflight = [gone!, known!].map(({ _id, target }) => {
      return { target, mode: 'at_most_once' as const, token: target, ids: [_id], at: admin.clock.now() };
    });
    await partitions.updateOne({ partition: 0 }, { $set: { inflight } });
    const ids = [idOf(gone!), idOf(known!)];
    const { body } = await admin.post('/jobs/bulk/cancel', { filter: { ids } }).expect(200);
    expect(body).toMatchObject({ changed: 1, in_flight_ids: [idOf(known!)] });
    await partitions.updateOne({ partition: 0 }, { $set: { inflight: [] } });
  });

  it('cancel with `to` ignores jobs that were created or retried later', async () => {
    const seen_at = at(-1_000);
    await admin.insertMany([
      { code: 'before', created_at: at(-2_000) },
      { code: 'later', created_at: seen_at },
      { code: 'back', created_at: at(-2_000), retried_at: at(-500) },
    ]);
    const filter = { target: 'orders:ship', to: seen_at.toISOString() };
    const { body } = await admin.post('/jobs/bulk/cancel', { filter }).expect(200);
    expect(body).toMatchObject({ changed: 1, remaining: 0, in_flight: 0 });
    expect((await admin.pod.jobs.find().toArray()).map(({ code }) => code).sort()).toEqual(['back', 'later']);
  });
});

describe('a bulk retry with rate_per_s', () => {
  it('spreads the due times at that rate, also across several calls', async () => {
    await admin.insertMany(
      Array.from({ length: 7 }, () => ({ status: 'DEAD' as const, run_at: at(-1), next_run_at: at(-1) })),
    );
    const retry = (overrides: object) =>
      admin.post('/jobs/bulk/retry', { filter: { target: 'orders:ship' }, rate_per_s: 2, ...overrides }).expect(200);
    const first = (await retry({ limit: 5 })).body;
    expect(first).toMatchObject({ changed: 5, remaining: 2, until: at(2_000).toISOString() });
    await retry({ start_at: at(3_000).toISOString() });
    const jobs = await admin.pod.jobs.find({}, { sort: { next_run_at: 1 } }).toArray();
    const seconds = jobs.map(({ next_run_at }) => (next_run_at.getTime() - at(0).getTime()) / 1_000);
    expect(seconds).toEqual([0, 0, 1, 1, 2, 3, 3]);
    const { body } = await admin.get('/jobs?status=PENDING').expect(200);
    expect(new Set(body.data.map(({ wait_reason }: { wait_reason: string }) => wait_reason))).toEqual(
      new Set(['due', 'retry']),
    );
  });
});

describe('job history', () => {
  it('is stored per minute and hour, per target and in total, with one write per minute', async () => {
    const { history } = admin.pod;
    await history.write();
    await admin.pod.collections.history.deleteMany({});
    const before = admin.clock.now().toISOString();
    let fails = true;
    work = async () => {
      admin.clock.advance(30);
      if (fails) throw new Error('no');
    };
    await admin.pod.sideEffect.enqueue('orders:ship', {});
    await admin.pod.drain();
    fails = false;
    admin.clock.advance(120_000);
    await admin.pod.leases.heartbeat();
    await admin.pod.drain();
    const sent = await admin.pod.commandsOf(() => history.write());
    expect(sent.filter((name) => name !== 'find')).toHaveLength(1);
    expect(await admin.pod.commandsOf(() => history.write())).toEqual([]);
    const read = async (query: string) => (await admin.get(`/stats/history?from=${before}&${query}`).expect(200)).body;
    const minutes = await read('target=orders:ship');
    expect(minutes.data).toMatchObject([
      { enqueued: 1, succeeded: 0, failed: { answered: 1 }, dead: 0 },
      { enqueued: 0, succeeded: 1, failed: {} },
    ]);
    expect(minutes.bounds_ms.findIndex((ms: number) => ms >= 30)).toBe(minutes.data[0].run_ms.indexOf(1));
    expect(minutes.data[1].wait_ms).toHaveLength(minutes.bounds_ms.length + 1);
    expect((await read('step=hour')).data).toMatchObject([{ enqueued: 1, succeeded: 1, failed: { answered: 1 } }]);
    expect((await read('target=mails:send')).data).toEqual([]);
    const { body } = await admin.get('/targets/orders:ship').expect(200);
    expect(body).toMatchObject({ last_hour: { enqueued: 1, succeeded: 1, failed: 1, dead: 0 } });
    await admin.get(`/stats/history?from=${before}&to=${before}`).expect(400);
  });

  it('is first written ten seconds after a pod starts', async () => {
    const { history, sideEffect, collections } = admin.pod;
    history.start();
    await sideEffect.enqueue('orders:ship', {});
    admin.clock.advance(10_000);
    await waitFor('the history is written', async () => (await collections.history.countDocuments({ target: '' })) > 0);
    await history.stop();
  });

  it('adds up concurrent writes from two pods', async () => {
    const target = { name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined };
    const other = await database.pod({}, [target], admin.clock);
    for (const pod of [admin.pod, other]) await pod.sideEffect.enqueueMany([{ target: 'orders:ship', payload: {} }]);
    await Promise.all([admin.pod, other].map((pod) => pod.history.write()));
    const { body } = await admin.get('/stats/history?target=orders:ship&step=hour').expect(200);
    expect(body.data).toMatchObject([{ enqueued: 2 }]);
    await other.close();
  });
});

it('GET /targets/:name returns the state, settings, wait reasons and pods of a target', async () => {
  await admin.insertMany([{ next_run_at: at(-9_000) }, key('A', { attempts: 1, next_run_at: at(9_000) })]);
  const { body } = await admin.get('/targets/orders:ship').expect(200);
  expect(body).toMatchObject({
    name: 'orders:ship',
    state: 'open',
    oldest_due_at: at(-9_000).toISOString(),
    settings: { max_attempts: 6, retry_delays_ms: [60_000, 120_000, 240_000, 480_000, 960_000], timeout_ms: 15_000 },
    wait_reasons: { due: { count: 1 }, retry: { count: 1 } },
  });
  expect(body.pods).toHaveLength(1);
  await admin.get('/targets/none:such').expect(404);
});

describe('GET /overview', () => {
  const getCached = () => admin.get('/overview').set('cache-control', 'max-age=15').expect(200);

  it('separates issues that need attention from handled ones, and caches the response', async () => {
    const dead: Partial<JobDoc> = { status: 'DEAD', last_error: '422: no tax number' };
    await admin.insertMany([
      dead,
      dead,
      {
        ...dead,
        last_error: 'no answer',
        death: deathOf({ target: 'orders:ship', code: 'ship' }, 'unknown', 'no answer'),
      },
      { ...dead, target: 'schedule:nightly' },
      { target: 'gone:a' },
      { target: 'mails:send' },
      key('A', { attempts: 1, next_run_at: at(60_000) }),
      { next_run_at: at(-600_000) },
    ]);
    await admin.post('/targets/mails:send/pause', { reason: 'upgrade' }).expect(200);
    admin.clock.advance(10_000);
    await admin.pod.leases.heartbeat();
    const { body } = await admin.get('/overview').expect(200);
    const three = { count: 3, at_least: false };
    expect(body.needs).toMatchObject([
      {
        kind: 'dead_jobs',
        target: 'orders:ship',
        count: three,
        may_have_arrived: { count: 1 },
        error: '422: no tax number',
        error_count: { count: 2 },
      },
      { kind: 'dead_jobs', target: 'schedule:nightly' },
      { kind: 'unknown_target', target: 'gone:a' },
      { kind: 'backlog', target: 'orders:ship' },
    ]);
    expect(body.handled).toMatchObject([
      { kind: 'target_paused', target: 'mails:send', actor: 'ada' },
      { kind: 'retries' },
    ]);
    expect(body.pods).toMatchObject([{ live: true, partitions: 4, running: 0 }]);
    expect(body.partitions).toHaveLength(4);
    expect(await admin.pod.commandsOf(getCached)).toEqual([]);
  });

  it('gives a backlog time to clear after a pause before it needs attention', async () => {
    await admin.insert({ next_run_at: at(-600_000) });
    const readIssues = async (): Promise<object> => {
      await admin.pod.leases.heartbeat();
      const { needs, handled } = (await admin.get('/overview').expect(200)).body;
      return { needs, handled };
    };
    await admin.post('/targets/orders:ship/pause', { reason: 'upgrade' }).expect(200);
    admin.clock.advance(15_000);
    await admin.post('/targets/orders:ship/resume', { reason: 'done' }).expect(200);
    const backlog = { kind: 'backlog', target: 'orders:ship', oldest_due_at: at(-615_000).toISOString() };
    expect(await readIssues()).toMatchObject({ needs: [], handled: [backlog] });
    admin.clock.advance(300_000);
    expect(await readIssues()).toMatchObject({ needs: [backlog], handled: [] });
  });

  it('does not flag a short outage after a long pause, during or after the outage', async () => {
    const target = 'orders:ship';
    const { collections, leases } = admin.pod;
    const readIssues = async (): Promise<object> => {
      await leases.heartbeat();
      const { needs, handled } = (await admin.get('/overview').expect(200)).body;
      return { needs, handled };
    };
    await admin.insert({});
    await admin.post(`/targets/${target}/pause`, { reason: 'upgrade' }).expect(200);
    admin.clock.advance(2 * 3_600_000);
    await admin.post(`/targets/${target}/resume`, { reason: 'done' }).expect(200);
    admin.clock.advance(1_000);
    const down = { token: 'a', reason: 'ECONNREFUSED', cause: 'row', now: at(0), probe_at: at(30_000) };
    await pauseByEngine(collections, target, at(0), down);
    admin.clock.advance(20_000);
    expect(await readIssues()).toMatchObject({ needs: [], handled: [{ kind: 'target_down', target }] });
    await openAfterProbe(collections, target, 'a', { reason: 'answered', now: at(0) });
    expect(await readIssues()).toMatchObject({ needs: [], handled: [{ kind: 'backlog', target }] });
    admin.clock.advance(300_000);
    expect(await readIssues()).toMatchObject({ needs: [{ kind: 'backlog', target }], handled: [] });
  });

  it('keeps flagging a target that is still down after an admin resumes it', async () => {
    const target = 'orders:ship';
    const recordOutage = (token: string): Promise<unknown> =>
      pauseByEngine(admin.pod.collections, target, at(0), {
        token,
        reason: 'ECONNREFUSED',
        cause: 'row',
        now: at(0),
        probe_at: at(30_000),
      });
    await admin.insert({});
    await recordOutage('a');
    admin.clock.advance(3_600_000);
    await admin.post(`/targets/${target}/resume`, { reason: 'it should be back' }).expect(200);
    await recordOutage('b');
    await admin.pod.leases.heartbeat();
    const { needs } = (await admin.get('/overview').expect(200)).body;
    expect(needs).toMatchObject([{ kind: 'target_down', target }]);
  });

  it('reloads after a new dead job or an admin action, and otherwise every 15 seconds', async () => {
    const dead = async (): Promise<number> =>
      (await getCached()).body.targets
        .map((target: { dead: { count: number } }) => target.dead.count)
        .reduce((all: number, count: number) => all + count, 0);
    const countCommands = async (): Promise<number> => (await admin.pod.commandsOf(dead)).length;
    admin.clock.advance(15_000);
    expect(await dead()).toBe(0);
    admin.clock.advance(5_000);
    expect(await countCommands()).toBe(1);
    await admin.insert({ status: 'DEAD' });
    expect(await dead()).toBe(1);
    admin.clock.advance(5_000);
    await admin.post('/targets/mails:send/pause', { reason: 'r' }).expect(200);
    expect(await countCommands()).toBeGreaterThan(1);
    admin.clock.advance(14_000);
    expect(await countCommands()).toBe(1);
    admin.clock.advance(1_000);
    expect(await countCommands()).toBeGreaterThan(1);
    await admin.post('/targets/mails:send/resume', { reason: 'r' }).expect(200);
  });

  it('lists every target with dead jobs even if one target has many distinct errors', async () => {
    const words = Array.from({ length: 130 }, (_, index) => String.fromCodePoint(0x4e00 + index));
    const targets = Array.from({ length: 8 }, (_, index) => `partner:${index}`);
    await admin.insertMany([
      ...words.map((name) => ({
        status: 'DEAD' as const,
        target: 'mails:send',
        last_error: `nobody is called ${name}`,
      })),
      ...targets.map((target) => ({ status: 'DEAD' as const, target })),
    ]);
    admin.clock.advance(15_000);
    const { body } = await admin.get('/overview').expect(200);
    const deadJobs = body.needs.filter(({ kind }: { kind: string }) => kind === 'dead_jobs');
    const issues = new Map(deadJobs.map((issue: { target: string }) => [issue.target, issue]));
    expect(new Set(issues.keys())).toEqual(new Set(['mails:send', ...targets]));
    const truncated = { count: expect.objectContaining({ at_least: true }) };
    expect(issues.get('mails:send')).toMatchObject(truncated);
    const dead = body.targets.map(({ name, dead }: { name: string; dead: object }) => ({ name, count: dead }));
    expect(dead).toContainEqual({ name: 'mails:send', ...truncated });
    expect(dead).toContainEqual({ name: 'partner:7', count: { count: 1, at_least: false } });
  });

  it('needs at most 15 commands, plus one per unknown target', async () => {
    const names = Array.from({ length: 12 }, (_, index) => `a:${index}`);
    await admin.insertMany(names.flatMap((target) => Array.from({ length: 3 }, () => ({ target }))));
    await admin.insertMany(names.map((target) => ({ target, status: 'DEAD' as const })));
    admin.clock.advance(15_000);
    await admin.pod.leases.heartbeat();
    const commands = await admin.pod.commandsOf(() => admin.get('/overview').expect(200));
    expect(commands.length).toBeLessThanOrEqual(15 + names.length);
  });

  describe('the results of a bulk retry', () => {
    const none = { waiting: 0, running: 0, dead: 0, done: 0, removed: 0, gone: 0, at_least: false };
    const retry = async (jobs: readonly JobDoc[]): Promise<() => Promise<object>> => {
      const filter = { ids: jobs.map(idOf) };
      const { action_id } = (await admin.post('/jobs/bulk/retry', { filter }).expect(200)).body;
      return async () => (await admin.get(`/audit/${action_id}/outcome`).expect(200)).body;
    };
    const dead = (count: number, overrides: Partial<JobDoc> = {}): Promise<JobDoc[]> =>
      admin.insertMany(Array.from({ length: count }, () => ({ status: 'DEAD' as const, ...overrides })));
    const advanceAndDrain = async (ms: number): Promise<void> => {
      admin.clock.advance(ms);
      await admin.pod.leases.heartbeat();
      await admin.pod.leases.heartbeat();
      await admin.pod.pause.refresh();
      await admin.pod.drain();
    };
    beforeEach(() => advanceAndDrain(0));

    it('count waiting, finished and cancelled jobs', async () => {
      const jobs = await dead(3);
      const outcome = await retry(jobs);
      expect(await outcome()).toEqual({ ...none, waiting: 3 });
      await admin.post(`/jobs/${idOf(jobs[0]!)}/cancel`).expect(200);
      await admin.pod.drain();
      expect(await outcome()).toEqual({ ...none, done: 2, removed: 1 });
      await admin.get(`/audit/${idOf(jobs[0]!)}/outcome`).expect(404);
    });

    it('count a job that missed its start deadline as gone', async () => {
      await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
      const outcome = await retry(await dead(1, { start_before: at(60_000) }));
      await advanceAndDrain(61_000);
      await admin.post('/targets/orders:ship/resume', { reason: 'r' }).expect(200);
      await advanceAndDrain(0);
      expect(await outcome()).toEqual({ ...none, gone: 1 });
    });

    it('count a job that the application cancelled as removed', async () => {
      const [job] = await dead(1);
      const outcome = await retry([job!]);
      expect(await admin.pod.module.get(JobControl).cancel('orders:ship', job!.dedupe_key)).toBe('cancelled');
      expect(await outcome()).toEqual({ ...none, removed: 1 });
      const { body } = await admin.get(`/audit?subject=${idOf(job!)}`).expect(200);
      expect(body.data).toMatchObject([
        { actor: 'the application', action: 'job.cancel', jobs: [{ status: 'PENDING' }] },
      ]);
    });

    it('count a job as gone if it may have failed again and expired', async () => {
      const outcome = await retry(await dead(1, { target: 'mails:brief' }));
      await admin.pod.drain();
      expect(await outcome()).toEqual({ ...none, done: 1 });
      await advanceAndDrain(60_000);
      expect(await outcome()).toEqual({ ...none, gone: 1 });
    });

    it('count a scheduled job as gone if ten newer dead jobs may have displaced it', async () => {
      const target = 'schedule:nightly';
      const outcome = await retry(await dead(1, { target, lane: 'long' }));
      await admin.pod.drain();
      await dead(9, { target, lane: 'long' });
      expect(await outcome()).toEqual({ ...none, done: 1 });
      await dead(1, { target, lane: 'long' });
      expect(await outcome()).toEqual({ ...none, gone: 1 });
    });

    it('count jobs as gone if a later action deleted more jobs than its audit entry lists', async () => {
      const outcome = await retry(await dead(2));
      await admin.pod.drain();
      await dead(101, { target: 'mails:send' });
      await admin.post('/jobs/bulk/skip', { filter: { target: 'mails:send' } }).expect(200);
      expect(await outcome()).toEqual({ ...none, done: 2 });
      await dead(101);
      await admin.post('/jobs/bulk/skip', { filter: { target: 'orders:ship' } }).expect(200);
      expect(await outcome()).toEqual({ ...none, gone: 2 });
    });
  });
});

describe('GET /events', () => {
  const listen = async (): Promise<{ response: IncomingMessage; text(): string }> => {
    const { port } = admin.app.getHttpServer().address() as AddressInfo;
    const headers = { 'x-role': 'admin', 'x-user': 'ada' };
    const response = await new Promise<IncomingMessage>((resolve) =>
      request({ port, path: `${ADMIN_PATH}/events`, headers }, resolve).end(),
    );
    let received = '';
    response.on('data', (chunk: Buffer) => (received += chunk.toString()));
    return { response, text: () => received };
  };
  const until = async (condition: () => boolean): Promise<void> => {
    while (!condition()) await new Promise(setImmediate);
  };

  it('polls the database once a second for all listeners and sends an event on each change', async () => {
    const listeners = [await listen(), await listen()];
    await until(() => listeners.every(({ text }) => text().includes('event: pulse')));
    const pulses = (): number => listeners[0]!.text().split('event: pulse').length - 1;
    expect(pulses()).toBe(1);
    const commands = await admin.pod.commandsOf(async () => {
      admin.clock.advance(1_000);
      await admin.pod.jobs.findOne({});
    });
    expect(commands.filter((name) => name === 'aggregate').length).toBeLessThanOrEqual(1);
    await admin.insert({ status: 'DEAD' });
    while (pulses() < 2) {
      admin.clock.advance(1_000);
      await admin.pod.jobs.findOne({});
    }
    await until(() => listeners[1]!.text().includes('"dead":'));
    for (const { response } of listeners) response.destroy();
  });
});
