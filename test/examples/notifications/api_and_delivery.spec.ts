/** Tests the API and delivery logic of the notification service in one process, with a fake clock. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { getConnectionToken } from '@nestjs/mongoose';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { Test, type TestingModule } from '@nestjs/testing';
import type { Connection } from 'mongoose';
import request from 'supertest';
import { testJobs, type TestJobs } from '../../../src/entries/testing.js';
import type { MockDelivery, MockReceipt } from '../../../src/examples/notifications/demo/received_messages.store.js';
import { HTTP_OPTIONS, setUpHttp } from '../../../src/examples/notifications/http.setup.js';
import type { NotificationDto } from '../../../src/examples/notifications/notifications.dto.js';
import { NotificationsModule } from '../../../src/examples/notifications/notifications.module.js';
import { NotificationsStore } from '../../../src/examples/notifications/notifications.store.js';
import { PROVIDERS, type Provider } from '../../../src/examples/notifications/delivery_provider.types.js';
import { SETTINGS_TOKEN, type Settings } from '../../../src/examples/notifications/settings.js';
import { signatureOf } from '../../../src/examples/notifications/webhooks.service.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { TestDatabase } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';
import { settingsFor, TOKENS } from './service_test_helpers.js';

const database = new TestDatabase();
let jobs: TestJobs<NestExpressApplication>;
let connection: Connection;

beforeAll(async () => {
  process.env['ADMIN_TOKENS'] = TOKENS.environment;
  const settings = settingsFor(database, { PROVIDER_TIMEOUT_MS: '5000', RECIPIENT_LIMIT: '3' });
  const builder = Test.createTestingModule({ imports: [NotificationsModule.forRoot(settings)] });
  jobs = await testJobs(builder, {
    now: '2026-02-01T08:00:00Z',
    app: async (module: TestingModule) => {
      const app = module.createNestApplication<NestExpressApplication>(HTTP_OPTIONS);
      setUpHttp(app);
      await app.listen(0, '127.0.0.1');
      settings.WEBHOOK_URL = `${await app.getUrl()}/webhooks/mock`;
      return app;
    },
  });
  connection = jobs.app.get(getConnectionToken());
});
afterAll(async () => {
  await jobs?.close();
  await database.drop();
});

const http = () => request(jobs.app.getHttpServer());
let last = 0;
const body = (overrides: object = {}) => {
  const no = ++last;
  return {
    idempotencyKey: `key ${no}`,
    recipient: `user${no}@example.com`,
    channel: 'EMAIL',
    payload: { no },
    ...overrides,
  };
};
const create = async (overrides: object = {}): Promise<NotificationDto> =>
  (await http().post('/notifications').send(body(overrides)).expect(201)).body as NotificationDto;
const get = async (id: string): Promise<NotificationDto> =>
  (await http().get(`/notifications/${id}`).expect(200)).body as NotificationDto;
const asOperator = (test: request.Test, token = TOKENS.operate) => test.set('authorization', `Bearer ${token}`);
const delivery = (id: string) => connection.collection<MockDelivery>('mock_provider_deliveries').findOne({ _id: id });
const receipts = (id: string) =>
  connection
    .collection<MockReceipt>('mock_webhook_receipts')
    .find({ _id: new RegExp(`^${id}:`) })
    .sort({ _id: 1 })
    .toArray();
const jobOf = (id: string) => connection.collection<JobDoc>('jobs').findOne({ dedupe_key: id });
const drain = () => jobs.drain({ allowFailures: true });

describe('a request', () => {
  it('creates a notification, which is delivered and reported by webhook', async () => {
    const { id, status, scheduledAt } = await create();
    expect([status, scheduledAt]).toEqual(['PENDING', '2026-02-01T08:00:00.000Z']);
    await drain();
    expect(await get(id)).toMatchObject({ status: 'SENT', attemptCount: 1, webhook: 'DELIVERED' });
    expect(await delivery(id)).toMatchObject({ calls: 1, delivered_at: jobs.now });
    expect(await receipts(id)).toMatchObject([{ status: 'SENT', times: 1 }]);
  });

  it('returns the existing notification with 200 and Idempotent-Replayed when repeated', async () => {
    const same = body({ sendAt: '2026-02-01T09:30:00+01:00' });
    const first = await http().post('/notifications').send(same).expect(201);
    const again = await http()
      .post('/notifications')
      .send({ ...same, sendAt: '2026-02-01T08:30:00Z' })
      .expect(200);
    expect(again.headers['idempotent-replayed']).toBe('true');
    expect((again.body as NotificationDto).id).toBe((first.body as NotificationDto).id);
  });

  it('returns 200 when repeated after its expiry time', async () => {
    const same = body({ expiresAt: new Date(jobs.now.getTime() + 1_000).toISOString() });
    await http().post('/notifications').send(same).expect(201);
    await advance('2 s');
    await http().post('/notifications').send(same).expect(200);
  });

  it('returns 409 if a different request used its idempotency key', async () => {
    const first = body();
    await http().post('/notifications').send(first).expect(201);
    await http()
      .post('/notifications')
      .send({ ...first, payload: { no: 'other' } })
      .expect(409);
  });

  it('creates one notification when sent 25 times concurrently', async () => {
    const same = body();
    const responses = await Promise.all(Array.from({ length: 25 }, () => http().post('/notifications').send(same)));
    expect(responses.filter((response) => response.status === 201)).toHaveLength(1);
    expect(responses.filter((response) => response.status === 200)).toHaveLength(24);
    expect(new Set(responses.map((response) => (response.body as NotificationDto).id)).size).toBe(1);
  });

  it.each<[string, object, RegExp]>([
    ['no recipient', { recipient: undefined }, /recipient/],
    ['an unknown channel', { channel: 'FAX' }, /channel/],
    ['a time without a zone', { sendAt: '2026-02-01T09:30:00' }, /zone/],
    ['a day that does not exist', { sendAt: '2026-02-30T09:30:00Z' }, /sendAt/],
    ['a week date', { sendAt: '2026-W05-7T09:30:00Z' }, /sendAt/],
    ['an hour without minutes', { expiresAt: '2026-02-01T10Z' }, /expiresAt/],
    ['both a send time and a delay', { sendAt: '2026-02-01T09:30:00Z', delaySeconds: 1 }, /delaySeconds/],
    ['a send time more than a year ahead', { sendAt: '2027-02-02T09:30:00Z' }, /365 days/],
    ['an expiry before its send time', { delaySeconds: 60, expiresAt: '2026-02-01T08:00:30Z' }, /expiresAt/],
    ['a null send time', { sendAt: null }, /sendAt/],
    ['an unknown field', { subject: 'x' }, /subject/],
    ['NUL in a string', { recipient: 'a\0b' }, /NUL/],
    ['NUL in the payload', { payload: { a: [{ b: 'x\0' }] } }, /NUL/],
  ])('with %s returns 400 and names the problem', async (_what, invalidFields, message) => {
    const response = await http().post('/notifications').send(body(invalidFields)).expect(400);
    expect(JSON.stringify(response.body)).toMatch(message);
    expect(response.body).toMatchObject({ statusCode: 400, requestId: response.headers['x-request-id'] });
  });

  it('for a channel without a provider returns 400 and stores nothing', async () => {
    const providers = jobs.app.get<{ PUSH?: Provider }>(PROVIDERS);
    const { PUSH } = providers;
    delete providers.PUSH;
    const response = await http()
      .post('/notifications')
      .send(body({ channel: 'PUSH', idempotencyKey: 'nobody' }));
    if (PUSH) providers.PUSH = PUSH;
    expect([response.status, response.body]).toEqual([400, expect.objectContaining({ field: 'channel' })]);
    expect(await connection.collection('notifications').countDocuments({ idempotency_key: 'nobody' })).toBe(0);
  });

  it('with very deep nesting or invalid JSON returns 400', async () => {
    const send = (text: string) => http().post('/notifications').type('json').send(text).expect(400);
    expect((await send('{"a":'.repeat(5_000) + '1' + '}'.repeat(5_000))).body).toMatchObject({ field: 'body' });
    await send('{"a":');
  });

  it('larger than 64 KB returns 413', async () => {
    await http()
      .post('/notifications')
      .send(body({ payload: { text: 'x'.repeat(65_536) } }))
      .expect(413);
  });
});

describe('a delivery', () => {
  it('waits for its due time, for every priority', async () => {
    const order = ['LOW', 'HIGH', 'NORMAL'];
    const ids = [];
    for (const priority of order) ids.push((await create({ priority, delaySeconds: 60, channel: 'PUSH' })).id);
    await drain();
    expect(await delivery(ids[0]!)).toBeNull();
    await jobs.advance('1 min');
    for (const id of ids) expect(await get(id)).toMatchObject({ status: 'SENT' });
  });

  it('is retried with backoff after a failure', async () => {
    const { id } = await create({ recipient: 'flaky-2@a.example' });
    await drain();
    const waiting = await get(id);
    expect(waiting).toMatchObject({ status: 'PENDING', attemptCount: 1, lastError: 'provider_busy' });
    expect(Date.parse(String(waiting.nextAttemptAt))).toBeGreaterThan(jobs.now.getTime());
    await advance('10 s');
    expect(await get(id)).toMatchObject({ status: 'SENT', attemptCount: 3 });
  });

  it('fails immediately if the provider rejects it', async () => {
    const { id } = await create({ recipient: 'refused@a.example' });
    await drain();
    expect(await get(id)).toMatchObject({ status: 'FAILED', attemptCount: 1, lastError: 'unknown_recipient' });
    expect(await receipts(id)).toMatchObject([{ status: 'FAILED' }]);
  });

  it('is dead-lettered and reported by webhook if every attempt fails', async () => {
    const { id } = await create({ recipient: 'broken@a.example' });
    await advance('1 h');
    expect(await get(id)).toMatchObject({ status: 'DEAD_LETTERED', attemptCount: 4, lastError: 'provider_busy' });
    expect(await receipts(id)).toMatchObject([{ status: 'DEAD_LETTERED' }]);
  });

  it('is retried after a provider timeout', async () => {
    const { id } = await create({ recipient: 'hang-1@a.example' });
    await drain();
    expect(await get(id)).toMatchObject({ status: 'PENDING', lastError: 'provider_timeout' });
    await advance('10 s');
    expect(await get(id)).toMatchObject({ status: 'SENT' });
  });

  it('is postponed without using an attempt if its notification cannot be read', async () => {
    const store = jobs.app.get(NotificationsStore);
    const { id } = await create();
    const find = store.find.bind(store);
    store.find = () => Promise.reject(new Error('the database is unavailable'));
    await drain();
    store.find = find;
    expect(await get(id)).toMatchObject({ status: 'PENDING', attemptCount: 0 });
    expect(await delivery(id)).toBeNull();
    await advance('2 s');
    expect(await get(id)).toMatchObject({ status: 'SENT', attemptCount: 1 });
  });

  it('stays SENT if its webhook fails on every attempt', async () => {
    const settings = jobs.app.get<Settings>(SETTINGS_TOKEN);
    const url = settings.WEBHOOK_URL;
    settings.WEBHOOK_URL = `${url}/nobody`;
    const { id } = await create();
    await drain();
    expect(await get(id)).toMatchObject({ status: 'SENT', webhook: 'PENDING' });
    await advance('1 h');
    settings.WEBHOOK_URL = url;
    expect(await get(id)).toMatchObject({ status: 'SENT', webhook: 'GIVEN_UP' });
  });

  it('waits during a provider outage without using an attempt or blocking other channels', async () => {
    const outages = connection.collection<{ _id: string }>('mock_provider_outages');
    await outages.insertOne({ _id: 'SMS' });
    const { id } = await create({ channel: 'SMS' });
    const other = await create();
    await advance('10 min');
    expect(await get(id)).toMatchObject({ status: 'PENDING', attemptCount: 0 });
    expect(await get(other.id)).toMatchObject({ status: 'SENT' });
    await outages.deleteOne({ _id: 'SMS' });
    await advance('2 min');
    expect(await get(id)).toMatchObject({ status: 'SENT', attemptCount: 1 });
  });

  it('fails and is never sent if it expires while waiting', async () => {
    const outages = connection.collection<{ _id: string }>('mock_provider_outages');
    await outages.insertOne({ _id: 'SMS' });
    await create({ channel: 'SMS' });
    const expiresAt = new Date(jobs.now.getTime() + 60_000).toISOString();
    const { id } = await create({ channel: 'SMS', expiresAt });
    await advance('2 min');
    await outages.deleteOne({ _id: 'SMS' });
    await advance('2 min');
    expect(await get(id)).toMatchObject({ status: 'FAILED', lastError: 'expired' });
    expect(await delivery(id)).toBeNull();
  });

  it('waits without using an attempt if its recipient is over the rate limit', async () => {
    const recipient = 'often@a.example';
    const ids: string[] = [];
    for (const channel of ['EMAIL', 'SMS', 'PUSH', 'EMAIL', 'SMS']) ids.push((await create({ recipient, channel })).id);
    await drain();
    const states = await Promise.all(ids.map(get));
    expect(states.map(({ status }) => status).sort()).toEqual(['PENDING', 'PENDING', 'SENT', 'SENT', 'SENT']);
    expect(
      states.filter(({ status }) => status === 'PENDING').map((notification) => notification.attemptCount),
    ).toEqual([0, 0]);
    await advance('62 min');
    expect((await Promise.all(ids.map(get))).map(({ status }) => status)).toEqual(ids.map(() => 'SENT'));
  });
});

describe('an operator', () => {
  it('can cancel a waiting notification repeatedly, and no message or webhook is sent', async () => {
    const { id } = await create({ delaySeconds: 60 });
    const cancel = () => asOperator(http().delete(`/notifications/${id}`));
    expect((await cancel().expect(200)).body).toMatchObject({ status: 'CANCELLED' });
    await cancel().expect(200);
    await advance('2 min');
    expect(await delivery(id)).toBeNull();
    expect(await receipts(id)).toEqual([]);
  });

  it('cannot cancel a sent notification', async () => {
    const { id } = await create();
    await drain();
    await asOperator(http().delete(`/notifications/${id}`)).expect(409);
  });

  it('can retry a dead-lettered notification, which sends a new webhook if it fails again', async () => {
    const { id } = await create({ recipient: 'broken@b.example' });
    await advance('1 h');
    const redrive = () => asOperator(http().post(`/notifications/${id}/retry`)).send({ reason: 'they say it works' });
    expect((await redrive().expect(200)).body).toMatchObject({ status: 'PENDING', redriveCount: 1, attemptCount: 0 });
    await redrive().expect(409);
    await advance('1 h');
    const { status, timeline } = await get(id);
    expect(status).toBe('DEAD_LETTERED');
    expect(await receipts(id)).toMatchObject([{ status: 'DEAD_LETTERED' }, { status: 'DEAD_LETTERED' }]);
    expect(timeline.map(({ event }) => event)).toEqual([
      'PENDING',
      'DEAD_LETTERED',
      'WEBHOOK_DELIVERED',
      'REDRIVE',
      'PENDING',
      'DEAD_LETTERED',
      'WEBHOOK_DELIVERED',
    ]);
    expect(timeline[3]).toMatchObject({ by: 'olga', reason: 'they say it works' });
  });

  it('can retry in bulk at a given rate, and five concurrent calls retry nothing twice', async () => {
    const ids: string[] = [];
    const failed = connection.collection('notifications').find({ status: 'FAILED', last_error: { $ne: 'expired' } });
    for await (const { _id } of failed) ids.push(String(_id));
    while (ids.length < 50) ids.push((await create({ recipient: `refused@${ids.length}.example` })).id);
    await drain();
    // Delete the job of one notification. The bulk retry must still send that notification.
    await asOperator(
      http().post(`/sidelane/jobs/${(await jobOf(ids[7]!))!._id.toHexString()}/skip`),
      TOKENS.admin,
    ).expect(200);
    // Force a race between five bulk retries: all of them read the same 50 notifications before the first one writes.
    const store = jobs.app.get(NotificationsStore);
    const oldest = store.oldest.bind(store);
    let reading = 5;
    let release = (): void => undefined;
    const allHaveRead = new Promise<void>((resolve) => (release = resolve));
    store.oldest = async (...args) => {
      const chosen = await oldest(...args);
      if (--reading === 0) release();
      await allHaveRead;
      return chosen;
    };
    const responses = await Promise.all(
      Array.from({ length: reading }, () =>
        asOperator(http().post('/notifications/retry'))
          .send({ status: 'FAILED', reason: 'x', perSecond: 10 })
          .expect(200),
      ),
    );
    store.oldest = oldest;
    expect(responses.reduce((sum, { body: { retried } }) => sum + (retried as number), 0)).toBe(50);
    const due = await Promise.all(ids.map(async (id) => (await jobOf(id))!.next_run_at.getTime() - jobs.now.getTime()));
    for (let second = 0; second < 5; second++) expect(due.filter((ms) => ms === second * 1_000)).toHaveLength(10);
    const redriveCounts = await Promise.all(ids.map(async (id) => (await get(id)).redriveCount));
    expect(redriveCounts).toEqual(ids.map(() => 1));
  });

  it('cannot retry an expired notification', async () => {
    const expiresAt = new Date(jobs.now.getTime() + 60_000).toISOString();
    const { id } = await create({ recipient: 'refused@a.example', expiresAt });
    await advance('2 min');
    const retry = () => asOperator(http().post(`/notifications/${id}/retry`)).send({ reason: 'x' });
    expect((await retry().expect(409)).body).toMatchObject({ message: 'this notification has expired' });
  });

  it('needs a token with at least the operate role', async () => {
    const { id } = await create({ delaySeconds: 60 });
    await http().delete(`/notifications/${id}`).expect(401);
    await asOperator(http().delete(`/notifications/${id}`), TOKENS.view).expect(403);
    await http().post('/notifications/retry').send({ reason: 'x' }).expect(401);
  });
});

it('the mock webhook receiver accepts only recent, correctly signed requests', async () => {
  const { WEBHOOK_SECRET } = jobs.app.get<Settings>(SETTINGS_TOKEN);
  const text = '{ "status": "SENT" }'; // The signature covers the raw body, including whitespace.
  const send = (age_s: number, signed = text) => {
    const time = String(Math.floor(jobs.now.getTime() / 1_000) - age_s);
    return http()
      .post('/webhooks/mock')
      .type('json')
      .set({ 'x-webhook-event-id': 'event', 'x-webhook-timestamp': time })
      .set('x-webhook-signature', signatureOf(WEBHOOK_SECRET, time, signed))
      .send(text);
  };
  await send(0).expect(204);
  await send(301).expect(401);
  await send(0, '{}').expect(401);
});

it('paginates notifications that were created in the same millisecond', async () => {
  const recipient = 'many@a.example';
  const ids: string[] = [];
  for (let n = 0; n < 23; n++) ids.push((await create({ recipient, delaySeconds: 600 })).id);
  const seen: string[] = [];
  let cursor: string | undefined;
  do {
    const query = { recipient, limit: 5, status: 'PENDING', ...(cursor && { cursor }) };
    const { body: page } = await http().get('/notifications').query(query).expect(200);
    const { items, nextCursor } = page as { items: NotificationDto[]; nextCursor?: string };
    seen.push(...items.map(({ id }) => id));
    cursor = nextCursor;
  } while (cursor);
  expect(seen.sort()).toEqual(ids.sort());
  await http().get('/notifications').query({ cursor: 'nonsense' }).expect(400);
});

it('serves health, and metrics in JSON and Prometheus format', async () => {
  // Poll, because a slow database ping can briefly fail the health check.
  await waitFor('the service is healthy', async () => {
    const { status, body } = await http().get('/health');
    return status === 200 && (body as { status: string }).status === 'ok';
  });
  const { body: metrics } = await http().get('/metrics').set('accept', 'application/json').expect(200);
  expect(metrics).toMatchObject({ notifications: { PROCESSING: 0, SENT: expect.any(Number) } });
  const { text } = await http().get('/metrics').set('accept', 'text/plain;version=0.0.4;q=0.5,*/*;q=0.1').expect(200);
  expect(text).toMatch(/^notifications\{status="SENT"\} \d+$/m);
  expect(text).toMatch(/^sidelane_jobs_enqueued_total/m);
  expect(text).not.toMatch(/example\.com/);
});

it('serves an OpenAPI document and sets security headers', async () => {
  const { body: description, headers } = await http().get('/docs-json').expect(200);
  expect(Object.keys((description as { paths: object }).paths)).toContain('/notifications/{id}/retry');
  expect(headers).toMatchObject({ 'x-content-type-options': 'nosniff' });
  expect(headers).not.toHaveProperty('x-powered-by');
});

const advance = (time: string) => jobs.advance(time as '1 h', { allowFailures: true });
