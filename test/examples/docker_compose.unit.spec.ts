import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { KAFKA_VERSION } from '../../scripts/local_servers/kafka/download_kafka_jars.js';
import { AdminTokensGuard } from '../../src/examples/admin_auth/admin_tokens.guard.js';
import { JOBS_DEFAULTS } from '../../src/index.js';

/** The longest time that `endOnSignals` needs to exit after the shutdown grace period. */
const EXIT_MARGIN_MS = 4_000;
const compose = readFileSync(fileURLToPath(new URL('../../docker-compose.yml', import.meta.url)), 'utf8');

it('sets stop_grace_period long enough for a graceful shutdown', () => {
  const pod = compose.slice(compose.indexOf('x-pod:'), compose.indexOf('x-pod-environment:'));
  const [, seconds] = /^ {2}stop_grace_period: (\d+)s$/m.exec(pod) ?? [];
  expect(Number(seconds) * 1_000).toBeGreaterThan(JOBS_DEFAULTS.shutdown_grace_ms + EXIT_MARGIN_MS);
});

it('gives the pods a token that the example guard accepts', () => {
  process.env['ADMIN_TOKENS'] = /^ {2}ADMIN_TOKENS: \$\{ADMIN_TOKENS:-(.+)\}$/m.exec(compose)![1];
  const request = { headers: { authorization: `Bearer ${/with the token ([\w-]+)/.exec(compose)![1]}` } };
  const context = { switchToHttp: () => ({ getRequest: () => request }) };
  expect(new AdminTokensGuard().canActivate(context as never)).toBe(true);
  expect(request).toMatchObject({ user: { role: 'admin' } });
});

it('uses the same Kafka version as the tests', () => {
  expect(new Set(compose.match(/(?<=apache\/kafka:)\S+/g))).toEqual(new Set([KAFKA_VERSION]));
});
