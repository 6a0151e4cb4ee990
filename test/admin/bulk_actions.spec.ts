/** Bulk retry and bulk skip of dead jobs: filters, limits, audit entries and repeated calls. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { normalizeErrorText } from '../../src/jobs/policy/dead_job_causes.js';
import { AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';

const database = new TestDatabase();
let admin: AdminApp;

const idOf = (doc: { _id: { toHexString(): string } }): string => doc._id.toHexString();
const dead = (count: number, overrides: object = {}) =>
  Array.from({ length: count }, () => ({ status: 'DEAD' as const, ...overrides }));
const none = { count: 0, at_least: false };
/** The id of the bulk action's audit entry. Callers use it to look up what happened to the jobs. */
const action_id: unknown = expect.any(String);
const count = (filter: object): Promise<number> => admin.pod.jobs.countDocuments(filter);

beforeAll(async () => {
  admin = await AdminApp.start(database, { jobs: { admin: { bulk_limit: 250, count_limit: 300 } } });
});
afterEach(async () => {
  admin.pod.events.length = 0;
  for (const name of ['jobs', 'audit'] as const) await admin.pod.collections[name].deleteMany({});
  await admin.pod.collections.partitions.updateMany({}, { $set: { rev: 0 } });
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

describe('POST /jobs/bulk/retry', () => {
  it('retries only matching jobs in small transactions, with one audit entry and a wake-up hint per job', async () => {
    await admin.insertMany([
      ...dead(120, { partition: 1 }),
      ...dead(30, { partition: 2 }),
      ...dead(5, { code: 'other' }),
      { status: 'PENDING', attempts: 3 },
      ...dead(2, { target: 'elsewhere:x' }),
    ]);
    const filter = { target: 'orders:ship', code: 'ship' };
    const names = await admin.pod.commandsOf(async () => {
      const { body } = await admin.post('/jobs/bulk/retry', { filter, reason: 'fixed' }).expect(200);
      expect(body).toEqual({
        changed: 150,
        remaining: 0,
        remaining_at_least: false,
        left_out: none,
        dry_run: false,
        action_id,
      });
    });
    expect(names.filter((name) => name === 'commitTransaction')).toHaveLength(2);
    expect(await count({ status: 'PENDING', attempts: 0, crashes: 0, closed_at: { $exists: false } })).toBe(150);
    expect(await count({ status: 'DEAD' })).toBe(7);
    expect(await count({ attempts: 3 })).toBe(1);
    expect(await admin.audit()).toEqual([
      { actor: 'ada', action: 'jobs.retry', subject: JSON.stringify(filter), count: 150, reason: 'fixed' },
    ]);
    const revs = await admin.pod.collections.partitions.find({}, { sort: { partition: 1 } }).toArray();
    expect(revs.map(({ rev }) => rev > 0)).toEqual([false, true, true, false]);
    expect(admin.pod.eventsOf('hinted').flatMap(({ cells }): unknown[] => [cells].flat())).toHaveLength(150);
    expect(admin.pod.eventsOf('retried').flatMap(({ rows: jobs }) => jobs)).toHaveLength(150);
    expect(admin.pod.eventsOf('enqueued')).toEqual([]);
  });

  it.each<[name: string, filter: object, matches: number]>([
    ['key', { key: 'K' }, 3],
    ['key and code', { key: 'K', code: 'b' }, 1],
    ['status and target', { status: 'DEAD', target: 'elsewhere:x' }, 1],
    ['from', { key: 'K', from: '2030-01-01T00:00:00.001Z' }, 2],
    ['to (exclusive)', { key: 'K', to: '2030-01-01T00:00:10Z' }, 1],
    [
      'from and to with a time zone',
      { key: 'K', from: '2030-01-01T07:00:05+07:00', to: '2030-01-01T07:00:20+07:00' },
      1,
    ],
  ])('selects by %s', async (_, filter, matches) => {
    const at = (ms: number) => ({ closed_at: new Date(Date.parse('2030-01-01T00:00:00Z') + ms) });
    await admin.insertMany([
      ...dead(1, { key: 'K', code: 'a', ...at(0) }),
      ...dead(1, { key: 'K', code: 'b', ...at(10_000) }),
      ...dead(1, { key: 'K', code: 'c', ...at(20_000) }),
      ...dead(1, { target: 'elsewhere:x' }),
      { key: 'K', status: 'PENDING' },
    ]);
    admin.clock.advance(20_000);
    const { body } = await admin.post('/jobs/bulk/retry', { filter }).expect(200);
    expect(body).toMatchObject({ changed: matches, remaining: 0 });
  });

  it('excludes and reports jobs whose start_before has passed', async () => {
    const expired = { start_before: new Date(admin.pod.now().getTime() - 1_000) };
    const [late] = await admin.insertMany([...dead(2, expired), ...dead(3)]);
    const { body } = await admin.post('/jobs/bulk/retry', { filter: { target: 'orders:ship' } }).expect(200);
    expect(body).toMatchObject({ changed: 3, remaining: 0, too_late: { count: 2, at_least: false } });
    const soon = { start_before: new Date(admin.pod.now().getTime() + 60_000) };
    await admin.insertMany(dead(3, { ...soon, key: 'soon' }));
    const paced = { filter: { key: 'soon' }, rate_per_s: 1 };
    expect((await admin.post('/jobs/bulk/retry', paced).expect(200)).body).toMatchObject({ changed: 3, remaining: 0 });
    const { body: refused } = await admin.post(`/jobs/${late!._id.toHexString()}/retry`, {}).expect(409);
    expect(refused).toMatchObject({ code: 'too_late' });
    expect(await count({ status: 'DEAD' })).toBe(2);
  });

  it('reports jobs that would miss start_before at the given rate as too_slow, and retries the others', async () => {
    const in_ms = (ms: number): Date => new Date(admin.pod.now().getTime() + ms);
    await admin.insertMany([...dead(2), ...dead(10, { start_before: in_ms(5_000) }), ...dead(1)]);
    const filter = { target: 'orders:ship' };
    const { body } = await admin.post('/jobs/bulk/retry', { filter, rate_per_s: 1 }).expect(200);
    expect(body).toMatchObject({ changed: 6, remaining: 0, too_slow: { count: 7, at_least: false } });
    expect(body).not.toHaveProperty('too_late');
    const due = await admin.pod.jobs.find({ status: 'PENDING' }, { sort: { next_run_at: 1 } }).toArray();
    expect(due.map(({ next_run_at }) => next_run_at)).toEqual([0, 1, 2, 3, 4, 5].map((s) => in_ms(s * 1_000)));
    const { body: faster } = await admin.post('/jobs/bulk/retry', { filter }).expect(200);
    expect(faster).toMatchObject({ changed: 7, remaining: 0 });
  });

  it('retries each listed id once and ignores jobs that are not DEAD', async () => {
    const jobs = await admin.insertMany([...dead(3), { status: 'PENDING', attempts: 2 }]);
    const ids = [...jobs.map(idOf), idOf(jobs[0]!), new mongoose.Types.ObjectId().toHexString()];
    const { body } = await admin.post('/jobs/bulk/retry', { filter: { ids } }).expect(200);
    expect(body).toMatchObject({ changed: 3, remaining: 0 });
    expect(await count({ attempts: 2 })).toBe(1);
  });

  it('uses bounded scans to find and count jobs if no index covers the filter', async () => {
    await admin.insertMany([...dead(350), ...dead(2, { code: 'rare' }), ...dead(350), ...dead(3, { code: 'rare' })]);
    const scanLimits: number[] = [];
    const recordLimit = ({ command }: { command: { aggregate?: string; pipeline?: { $limit?: number }[] } }): void => {
      if (command.aggregate === 'jobs') scanLimits.push(command.pipeline!.find((stage) => stage.$limit)!.$limit!);
    };
    const client = admin.pod.connection.getClient();
    client.on('commandStarted', recordLimit);
    const filter = { code: 'rare' };
    const { body: dry } = await admin.post('/jobs/bulk/retry', { filter, dry_run: true }).expect(200);
    expect(dry).toMatchObject({ changed: 0, remaining: 5, remaining_at_least: false });
    const { body } = await admin.post('/jobs/bulk/retry', { filter, limit: 4 }).expect(200);
    expect(body).toMatchObject({ changed: 4, remaining: 1, remaining_at_least: false });
    client.off('commandStarted', recordLimit);
    expect(scanLimits.length).toBeGreaterThanOrEqual(3 * 3);
    expect(Math.max(...scanLimits)).toBeLessThanOrEqual(301);
    expect(await count({ status: 'PENDING', code: 'rare' })).toBe(4);
    expect(await count({ status: 'DEAD' })).toBe(701);
  });

  it('ignores jobs that become DEAD after the call starts, so none is retried twice', async () => {
    const later = new Date(admin.clock.now().getTime() + 1);
    await admin.insertMany([...dead(2), ...dead(1, { closed_at: later })]);
    const { body } = await admin.post('/jobs/bulk/retry', { filter: { code: 'ship' } }).expect(200);
    expect(body).toMatchObject({ changed: 2, remaining: 0 });
    expect(await count({ status: 'DEAD' })).toBe(1);
  });

  it('respects limit and bulk_limit, reports the remainder, and continues on the next call', async () => {
    await admin.insertMany(dead(620));
    const filter = { code: 'ship' };
    const call = async (overrides: object = {}) =>
      (await admin.post('/jobs/bulk/retry', { filter, ...overrides }).expect(200)).body;
    expect(await call({ limit: 7 })).toMatchObject({ changed: 7, remaining: 300, remaining_at_least: true });
    expect(await call()).toMatchObject({ changed: 250, remaining: 300, remaining_at_least: true });
    expect(await call({ limit: 200 })).toMatchObject({ changed: 200, remaining: 163, remaining_at_least: false });
    expect(await call()).toMatchObject({ changed: 163, remaining: 0 });
    expect(await call()).toMatchObject({ changed: 0, remaining: 0 });
    const counts = (await admin.audit()).map((doc) => doc['count']);
    expect(counts).toEqual([7, 250, 200, 163]);
  });

  it('excludes a job that another transaction has locked', async () => {
    const jobs = await admin.insertMany(dead(5));
    const others = new StuckTransactions(database);
    await others.hold('jobs', { _id: jobs[1]!._id });
    const { body } = await admin.post('/jobs/bulk/retry', { filter: { code: 'ship' } }).expect(200);
    expect(body).toMatchObject({ changed: 4, remaining: 1 });
    expect(await admin.audit()).toMatchObject([{ count: 4 }]);
    await others.end();
  });

  it('retries and audits each job once under concurrent calls', async () => {
    await admin.insertMany(dead(240));
    const call = () => admin.post('/jobs/bulk/retry', { filter: { code: 'ship' } }).expect(200);
    const responses = await Promise.all([call(), call(), call()]);
    const changed = responses.map(({ body }) => body.changed as number);
    expect(changed.reduce((sum, each) => sum + each, 0)).toBe(240);
    const audited = (await admin.audit()).map((doc) => doc['count'] as number);
    expect(audited.reduce((sum, each) => sum + each, 0)).toBe(240);
    expect(await count({ status: 'PENDING' })).toBe(240);
  });
});

describe('dead jobs that may have been delivered', () => {
  const diedOf = (death: string, error = 'no answer') => ({ death: { class: death, error } });
  const UNKNOWN_OUTCOME_CLASSES = ['unknown', 'timed_out', 'taken_over', 'lease_expired'];
  const waiting = async () =>
    (await admin.pod.jobs.find({ status: 'PENDING' }, { sort: { _id: 1 } }).toArray()).map(({ version }) => version);
  const filter = { target: 'orders:ship' };

  beforeEach(() =>
    admin.insertMany([
      ...dead(1, { version: 1, ...diedOf('answered') }),
      ...dead(1, { version: 2, ...diedOf('rejected') }),
      ...UNKNOWN_OUTCOME_CLASSES.flatMap((each, index) => dead(1, { version: 3 + index, ...diedOf(each) })),
    ]),
  );

  it('are excluded from a bulk retry and counted separately, also in a dry run', async () => {
    const left_out = { count: 4, at_least: false };
    const dry = await admin.post('/jobs/bulk/retry', { filter, dry_run: true }).expect(200);
    expect(dry.body).toMatchObject({ changed: 0, remaining: 2, left_out });
    const { body } = await admin.post('/jobs/bulk/retry', { filter }).expect(200);
    expect(body).toMatchObject({ changed: 2, remaining: 0, left_out });
    expect(await waiting()).toEqual([1, 2]);
  });

  it('are retried if the filter names their class or id', async () => {
    const named = await admin.post('/jobs/bulk/retry', { filter: { ...filter, class: 'taken_over' } }).expect(200);
    expect(named.body).toEqual({ changed: 1, remaining: 0, remaining_at_least: false, dry_run: false, action_id });
    expect(await waiting()).toEqual([5]);
    const doc = (await admin.pod.jobs.findOne({ version: 3 }))!;
    await admin.post('/jobs/bulk/retry', { filter: { ids: [idOf(doc)] } }).expect(200);
    expect(await waiting()).toEqual([3, 5]);
  });

  it('are included in a bulk skip', async () => {
    const { body } = await admin.post('/jobs/bulk/skip', { filter }).expect(200);
    expect(body).toEqual({ changed: 6, remaining: 0, remaining_at_least: false, dry_run: false, action_id });
  });
});

it('filters by error message, ignoring numbers and ids in it', async () => {
  const failedWith = (error: string) => ({ death: { class: 'answered', error: normalizeErrorText(error) } });
  await admin.insertMany([
    ...dead(2, failedWith('order 17 of 65f1c0ffee65f1c0ffee65f1 is closed')),
    ...dead(1, failedWith('order 17 is unknown')),
  ]);
  const dryRun = (error: string) =>
    admin.post('/jobs/bulk/retry', { filter: { code: 'ship', error }, dry_run: true }).expect(200);
  expect((await dryRun('order 4 of 1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed is closed')).body).toMatchObject({
    remaining: 2,
  });
  expect((await dryRun('order # is unknown')).body).toMatchObject({ remaining: 1 });
  expect((await dryRun('order')).body).toMatchObject({ remaining: 0 });
});

describe('POST /jobs/bulk/skip', () => {
  it('deletes matching jobs, reports each in an event, and does not change partitions', async () => {
    const jobs = await admin.insertMany([...dead(130), { status: 'PENDING' }]);
    const { body } = await admin.post('/jobs/bulk/skip', { filter: { code: 'ship' }, reason: 'obsolete' }).expect(200);
    expect(body).toEqual({ changed: 130, remaining: 0, remaining_at_least: false, dry_run: false, action_id });
    expect(await count({})).toBe(1);
    const skipped = admin.pod.eventsOf('skipped').flatMap((event) => event.rows.map((doc) => doc.id));
    expect(skipped.sort()).toEqual(jobs.slice(0, 130).map(idOf).sort());
    expect(await admin.audit()).toMatchObject([{ action: 'jobs.skip', count: 130, reason: 'obsolete' }]);
    expect(await admin.pod.collections.partitions.countDocuments({ rev: { $gt: 0 } })).toBe(0);
  });

  it('either retries or deletes each job when it races with a bulk retry', async () => {
    await admin.insertMany(dead(200));
    const filter = { code: 'ship' };
    const [retried, skipped] = await Promise.all(
      ['retry', 'skip'].map((action) => admin.post(`/jobs/bulk/${action}`, { filter }).expect(200)),
    );
    expect(retried!.body.changed + skipped!.body.changed).toBe(200);
    expect(await count({ status: 'PENDING' })).toBe(retried!.body.changed);
    expect(await count({ status: 'DEAD' })).toBe(0);
    expect(admin.pod.eventsOf('skipped').flatMap((event) => event.rows)).toHaveLength(skipped!.body.changed);
  });
});

it.each(['retry', 'skip'])(
  'bulk %s continues from the cursor to reach jobs behind many non-matching ones',
  async (action) => {
    await admin.insertMany([...dead(650), ...dead(5, { code: 'rare' })]);
    const slow = ({ commandName }: { commandName: string }): void => {
      if (['find', 'aggregate'].includes(commandName)) admin.clock.advance(6_000);
    };
    const client = admin.pod.connection.getClient().on('commandStarted', slow);
    let response = { remaining: 0, remaining_at_least: true, next_cursor: undefined as string | undefined };
    for (let calls = 0; calls < 10 && (response.remaining > 0 || response.remaining_at_least); calls++) {
      const body = { filter: { code: 'rare' }, ...(response.next_cursor && { cursor: response.next_cursor }) };
      response = (await admin.post(`/jobs/bulk/${action}`, body).expect(200)).body;
    }
    client.off('commandStarted', slow);
    expect(await count({ status: 'DEAD', code: 'rare' })).toBe(0);
    expect(await count({ status: 'DEAD' })).toBe(650);
  },
);

it.each(['retry', 'skip'])('a dry run of %s counts jobs without changing or auditing anything', async (action) => {
  await admin.insertMany(dead(12));
  const before = await admin.pod.jobs.find().toArray();
  const { body } = await admin.post(`/jobs/bulk/${action}`, { filter: { code: 'ship' }, dry_run: true }).expect(200);
  expect(body).toMatchObject({ changed: 0, remaining: 12, remaining_at_least: false, dry_run: true });
  expect(await admin.pod.jobs.find().toArray()).toEqual(before);
  expect(await admin.audit()).toEqual([]);
});

it('writes nothing, not even an audit entry, if no job matches', async () => {
  const names = await admin.pod.commandsOf(() =>
    admin.post('/jobs/bulk/skip', { filter: { key: 'none' } }).expect(200),
  );
  expect(names).toEqual(['aggregate', 'find']);
});

it.each(['dry_run=true', 'reason=x', 'dry_run=true&dry_run=true', 'filter[key]=K', '=x'])(
  'rejects the query string ?%s on a POST instead of ignoring it',
  async (query) => {
    await admin.insertMany(dead(3));
    const body = { filter: { code: 'ship' } };
    const response = await admin.post(`/jobs/bulk/skip?${query}`, body).expect(400);
    expect(response.body).toMatchObject({ statusCode: 400, code: 'invalid_input' });
    expect(await count({ status: 'DEAD' })).toBe(3);
    await admin.post('/jobs/bulk/skip?', body).expect(200);
  },
);

it.each([
  ['2026-02-31T08:00:00Z', 400],
  ['2025-02-29T08:00:00Z', 400],
  ['2026-04-31T08:00:00+07:00', 400],
  ['2026-01-00T08:00:00Z', 400],
  ['2026-13-01T08:00:00Z', 400],
  ['2024-02-29T08:00:00Z', 200],
  ['2026-01-31T23:59:59.999-11:00', 200],
])('validates the calendar date: %s returns %s', async (from, status) => {
  const { body } = await admin.post('/jobs/bulk/retry', { filter: { key: 'none', from } }).expect(status);
  if (status === 400) expect(body).toMatchObject({ code: 'invalid_input' });
});
