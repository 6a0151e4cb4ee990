import { afterAll, expect, it } from '@jest/globals';
import { testDatabase } from '../../src/testing/test_database.js';
import { createMinimalEnv } from '../support/mongo_only_env.js';
import { startNode, type Child } from '../support/start_child_process.js';

const database = testDatabase();
const env = { ...createMinimalEnv(), DEV_DATABASE: database.name, DEV_PORTS: '0', DEV_SOURCES: '' };
let dev: Child | undefined;

afterAll(async () => {
  await dev?.end('SIGINT');
  await database.drop();
});

it('`npm run dev` starts without Kafka and Redis, and delivers events over HTTP', async () => {
  dev = startNode(['--import', 'tsx', 'scripts/dev/main.ts'], env);
  await dev.waitForOutput('Ctrl-C stops');
  expect(dev.output()).toMatch(/Kafka is missing.*Redis is missing.*a local HTTP receiver/s);
  expect(dev.output()).not.toContain('no data yet');
  const order = { delivery_no: 'DO-7', channel: 'retail', recipient: 'Test', items: [{ sku: 'TEA', quantity: 1 }] };
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(order) };
  expect((await fetch(/\S+\/api\/v1\/delivery-orders/.exec(dev.output())![0], request)).status).toBe(201);
  await dev.waitForOutput('HTTP  delivery-orders-retail: DO-7 is created');
}, 200_000);
