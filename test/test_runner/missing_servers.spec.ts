import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createMinimalEnv } from '../support/mongo_only_env.js';
import { startNode } from '../support/start_child_process.js';

const env = createMinimalEnv();

it.each([
  { CI: '', code: 0, failed: 0 },
  { CI: 'true', code: 1, failed: 2 },
])('lists the suites that it cannot run, and exits with $code for CI=$CI', async ({ CI, code, failed }) => {
  const suites = ['ports/id_generator.unit', 'kafka/kafka_module', 'lossy/lossy.spec'];
  const run = startNode(['--import', 'tsx', 'scripts/test/main.ts', 'quick', ...suites], { ...env, CI });
  expect(await once(run.process, 'close')).toEqual([code, null]);
  expect(run.output()).toMatch(/Kafka is missing .*\n +test\/kafka\/kafka_module\.spec\.ts/);
  expect(run.output()).toMatch(/Redis is missing .*\n +test\/jobs\/lossy\/lossy\.spec\.ts/);
  expect(run.output()).toMatch(new RegExp(`^[1-9]\\d* passed, ${failed} failed$`, 'm'));
});
