/** Tests the example application with `sidelane/testing`, as docs/testing.md recommends. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { getConnectionToken } from '@nestjs/mongoose';
import { Test, type TestingModule } from '@nestjs/testing';
import type { Connection } from 'mongoose';
import type { Server } from 'node:http';
import request from 'supertest';
import { AppModule } from '../../src/app.module.js';
import { setUpHttp } from '../../src/examples/delivery_order/http.setup.js';
import { KafkaProducer } from '../../src/entries/kafka.js';
import { TargetUnreachable } from '../../src/index.js';
import { testDatabase, testJobs, type TestJobs } from '../../src/testing/index.js';

const ORDERS = '/api/v1/delivery-orders';
const RETAIL = 'kafka:delivery-orders-retail';
const TOKEN = 'a-token-for-this-test';

const database = testDatabase();
process.env['MONGO_URI'] = database.uri;
process.env['KAFKA_BROKERS'] = '127.0.0.1:1'; // Never contacted, because the producer is replaced with a fake.
process.env['ADMIN_TOKENS'] = `ada:admin:${TOKEN}`;

let jobs: TestJobs<INestApplication<Server>>;
let connection: Connection;
/** The records that the fake Kafka producer received. */
let sent: { key: string; status: string }[];

const producer = {
  reachBy: () => undefined,
  send: async (records: { key: string; value: string }[]) => {
    for (const { key, value } of records) sent.push({ key, status: (JSON.parse(value) as { status: string }).status });
  },
};

function application(module: TestingModule): INestApplication<Server> {
  const app = module.createNestApplication<INestApplication<Server>>();
  setUpHttp(app);
  return app;
}

beforeAll(async () => {
  const builder = Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(KafkaProducer)
    .useValue(producer);
  jobs = await testJobs(builder, { app: application, now: '2026-01-05T10:00+07:00' });
  connection = jobs.app.get(getConnectionToken());
});

beforeEach(async () => {
  await jobs.clear();
  sent = [];
});

afterAll(async () => {
  await jobs?.close();
  await database.drop();
});

const http = () => request(jobs.app.getHttpServer());
const order = (delivery_no: string, overrides: object = {}): object => ({
  delivery_no,
  channel: 'retail',
  recipient: 'Ada Brown',
  items: [{ sku: 'TEA-250G', quantity: 2 }],
  ...overrides,
});
const post = (body: object) => http().post(ORDERS).send(body);
const patch = (delivery_no: string, status: string) => http().patch(`${ORDERS}/${delivery_no}/status`).send({ status });

const statusesOf = (responses: readonly { status: number }[]): number[] =>
  responses.map(({ status }) => status).sort((a, b) => a - b);

/** Reads the order document, activity logs and jobs of one order. */
async function readOrderData(delivery_no: string) {
  const all = (name: string) => connection.collection(name).find({ delivery_no }).sort({ version: 1 }).toArray();
  return {
    orders: await all('delivery_orders'),
    logs: await all('delivery_activity_logs'),
    events: (await jobs.enqueued()).filter(({ key }) => key === delivery_no),
  };
}

describe('a new delivery order', () => {
  it.each([
    ['retail', 'DO-R1'],
    ['wholesale', 'DO-W1'],
  ])('for channel %s is stored with its log entry and a job for its topic', async (channel, delivery_no) => {
    const { body } = await post(order(delivery_no, { channel })).expect(201);
    expect(body).toMatchObject({ delivery_no, channel, status: 'created', version: 1 });

    const data = await readOrderData(delivery_no);
    expect(data).toMatchObject({
      orders: [{ delivery_no, channel, status: 'created', version: 1, items: [{ sku: 'TEA-250G', quantity: 2 }] }],
      logs: [{ delivery_no, status: 'created', version: 1 }],
      events: [
        {
          target: `kafka:delivery-orders-${channel}`,
          code: `delivery_order_changed_${channel}`,
          version: 1,
          dedupe_key: `delivery_order_changed_${channel}:${delivery_no}:1`,
          status: 'PENDING',
        },
      ],
    });
    const event_id = data.logs[0]!['event_id'] as string;
    expect(data.events[0]).toMatchObject({
      headers: { event_id },
      payload: { event_id, delivery_no, status: 'created' },
    });
  });

  it('is rejected with 409 if its number exists, and the existing order is unchanged', async () => {
    await post(order('DO-TWICE')).expect(201);
    const before = await readOrderData('DO-TWICE');
    await post(order('DO-TWICE', { channel: 'wholesale' })).expect(409);
    expect(await readOrderData('DO-TWICE')).toEqual(before);
    expect((await patch('DO-TWICE', 'picked').expect(200)).body).toMatchObject({ version: 2 });
  });

  it('is created once by two concurrent requests', async () => {
    const responses = await Promise.all([post(order('DO-RACE')), post(order('DO-RACE'))]);
    expect(statusesOf(responses)).toEqual([201, 409]);
    const { orders, logs, events } = await readOrderData('DO-RACE');
    expect([orders.length, logs.length, events.length]).toEqual([1, 1, 1]);
  });

  it('is rolled back completely if a later write in its transaction fails', async () => {
    const stray = { delivery_no: 'DO-FAIL', version: 1, status: 'created' };
    const { insertedId } = await connection.collection('delivery_activity_logs').insertOne(stray);
    await post(order('DO-FAIL')).expect(500);
    const data = await readOrderData('DO-FAIL');
    expect(data).toMatchObject({ orders: [], events: [] });
    expect(data.logs.map(({ _id }) => _id)).toEqual([insertedId]);

    await connection.collection('delivery_activity_logs').deleteOne({ _id: insertedId });
    expect((await post(order('DO-FAIL')).expect(201)).body).toMatchObject({ version: 1 });
  });

  it.each<[string, object]>([
    ['no number', { delivery_no: undefined }],
    ['a space in its number', { delivery_no: 'DO 1' }],
    ['an unknown channel', { channel: 'street' }],
    ['no items', { items: [] }],
    ['an item that is a list', { items: [[]] }],
    ['an item of quantity 0', { items: [{ sku: 'TEA-250G', quantity: 0 }] }],
    ['an unknown field', { status: 'delivered' }],
  ])('with %s is rejected with 400', async (_what, invalidFields) => {
    await post(order('DO-INVALID', invalidFields)).expect(400);
    expect(await readOrderData('DO-INVALID')).toEqual({ orders: [], logs: [], events: [] });
  });
});

describe('a status change', () => {
  it('writes one log entry and one event, and events are delivered in order', async () => {
    await post(order('DO-LIFE')).expect(201);
    await patch('DO-LIFE', 'picked').expect(200);
    const { body } = await patch('DO-LIFE', 'shipped').expect(200);
    expect(body).toMatchObject({ status: 'shipped', version: 3 });
    expect((await http().get(`${ORDERS}/DO-LIFE`).expect(200)).body).toEqual(body);

    const { orders, logs, events } = await readOrderData('DO-LIFE');
    expect(orders).toMatchObject([{ status: 'shipped', version: 3 }]);
    expect(logs.map(({ version, previous_status, status }) => [version, previous_status, status])).toEqual([
      [1, undefined, 'created'],
      [2, 'created', 'picked'],
      [3, 'picked', 'shipped'],
    ]);
    expect(events.map(({ version }) => version)).toEqual([1, 2, 3]);

    await jobs.drain();
    expect(sent.map(({ status }) => status)).toEqual(['created', 'picked', 'shipped']);
  });

  it('can be found by order number before and after delivery', async () => {
    const searchStatuses = async () => {
      const { body } = await http()
        .get('/api/v1/sidelane/search?q=DO-FOUND')
        .set('authorization', `Bearer ${TOKEN}`)
        .expect(200);
      return (body as { data: { status: string }[] }).data.map(({ status }) => status);
    };
    await post(order('DO-FOUND')).expect(201);
    expect(await searchStatuses()).toEqual(['PENDING']);
    await jobs.drain();
    expect(await searchStatuses()).toEqual(['DONE']);
  });

  it('succeeds while Kafka is unavailable, and its event is delivered later', async () => {
    jobs.fail(RETAIL, new TargetUnreachable('no broker is reachable'), { times: 2 });
    await post(order('DO-AWAY')).expect(201);
    await jobs.drain();
    await jobs.advance('30 s');
    expect(sent).toEqual([]);
    await jobs.advance('30 s');
    expect(sent).toEqual([{ key: 'DO-AWAY', status: 'created' }]);
  });

  it('is rejected with 409 if it is not allowed, and leaves no data or version gap', async () => {
    await post(order('DO-ILLEGAL')).expect(201);
    const before = await readOrderData('DO-ILLEGAL');
    await patch('DO-ILLEGAL', 'delivered').expect(409);
    expect(await readOrderData('DO-ILLEGAL')).toEqual(before);
    expect((await patch('DO-ILLEGAL', 'picked').expect(200)).body).toMatchObject({ version: 2 });
  });

  it('is applied once by two concurrent requests', async () => {
    await post(order('DO-BOTH')).expect(201);
    const responses = await Promise.all([patch('DO-BOTH', 'picked'), patch('DO-BOTH', 'picked')]);
    expect(statusesOf(responses)).toEqual([200, 409]);
    const { logs, events } = await readOrderData('DO-BOTH');
    expect([logs.length, events.length]).toEqual([2, 2]);
  });

  it('returns 404 for an unknown order', async () => {
    await patch('DO-NOBODY', 'picked').expect(404);
    await http().get(`${ORDERS}/DO-NOBODY`).expect(404);
  });

  it('returns 400 for an unknown status', async () => {
    await patch('DO-LIFE', 'eaten').expect(400);
  });
});

describe('the daily summary', () => {
  const RUN_NOW = '/api/v1/sidelane/schedules/daily_delivery_summary/run_now';
  const summaries = () => connection.collection('delivery_summaries').find().sort({ until: 1 }).toArray();
  const change = (delivery_no: string, occurred_at: string): object => {
    return { delivery_no, version: 1, status: 'created', event_id: delivery_no, occurred_at: new Date(occurred_at) };
  };

  it('counts the changes in the 24 hours before its slot, and is idempotent', async () => {
    await connection
      .collection('delivery_activity_logs')
      .insertMany([change('DO-OLD', '2025-06-01T23:59+07:00'), change('DO-COUNTED', '2025-06-02T00:00+07:00')]);
    await jobs.runSlot('daily_delivery_summary', '2025-06-03T00:00+07:00');
    await jobs.runSlot('daily_delivery_summary', '2025-06-03T00:00+07:00');
    expect(await summaries()).toMatchObject([{ until: new Date('2025-06-03T00:00+07:00'), changes: 1 }]);
  });

  it('can be run on demand only by an administrator', async () => {
    await http().post(RUN_NOW).expect(401);
    await http().post(RUN_NOW).set('authorization', `Bearer ${TOKEN}`).expect(200);
    await jobs.drain();
    expect((await summaries()).at(-1)).toMatchObject({ until: jobs.now });
  });

  it('runs at midnight', async () => {
    await jobs.advance('14 h');
    expect((await summaries()).at(-1)).toMatchObject({ until: new Date('2026-01-06T00:00+07:00') });
  });
});

it('serves an OpenAPI document', async () => {
  await http().get('/api/docs').expect(200);
  const { body } = await http().get('/api/docs-json').expect(200);
  const paths = Object.keys((body as { paths: object }).paths);
  expect(paths.filter((path) => path.startsWith(ORDERS))).toEqual([
    ORDERS,
    `${ORDERS}/{delivery_no}`,
    `${ORDERS}/{delivery_no}/status`,
  ]);
});
