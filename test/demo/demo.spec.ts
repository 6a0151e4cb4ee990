/** Runs a small version of the README's demo. CI also runs the demo with Kafka (`npm run test:demos`). */
import { afterAll, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createMinimalEnv } from '../support/mongo_only_env.js';
import { startNode, type Child } from '../support/start_child_process.js';

const env = createMinimalEnv();
let demo: Child | undefined;
afterAll(() => demo?.end());

it('falls back to a local HTTP receiver when Java and Redis are missing', async () => {
  demo = startNode(['--import', 'tsx', 'scripts/demo/main.ts', '--orders', '30', '--json'], env);
  const [code] = await once(demo.process, 'close');
  expect(demo.output()).toMatch(/no Java.*\nEvents go to a local HTTP receiver/);
  expect(demo.output()).toContain('"held":true');
  expect(JSON.parse(/^\{.*/m.exec(demo.output())![0])).toMatchObject({ receiver: 'http', enqueued: 120, lost: 0 });
  expect(code).toBe(0);
}, 300_000);
