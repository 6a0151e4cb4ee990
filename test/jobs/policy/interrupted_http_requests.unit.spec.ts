/** For an at-most-once job, an interrupted request is an unknown outcome: a retry could charge a card twice. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { classifyError } from '../../../src/jobs/policy/job_outcome.js';

let server: Server;
let url: string;

beforeAll(async () => {
  server = createServer((request, response) => {
    if (request.url === '/resets') request.socket.destroy();
    else if (request.url === '/breaks_off') response.writeHead(200, { 'content-length': 10 }).write('half', () => request.socket.destroy()); // prettier-ignore
  });
  await new Promise<void>((up) => server.listen(0, '127.0.0.1', up));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => {
  server.closeAllConnections();
  server.close();
});

const kindsOf = (error: unknown): string[] =>
  (['at_most_once', 'at_least_once'] as const).map((mode) => classifyError(error, mode).kind);
const errorOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(() => undefined, (error: unknown) => error); // prettier-ignore

describe('errors from fetch', () => {
  it.each<[string, () => Promise<unknown>]>([
    ['the connection was reset', () => fetch(`${url}/resets`)],
    ['the response was truncated', async () => (await fetch(`${url}/breaks_off`)).text()],
    ['the request timed out', () => fetch(`${url}/silent`, { signal: AbortSignal.timeout(50) })],
    ['the request was aborted', () => fetch(`${url}/silent`, { signal: AbortSignal.abort() })],
  ])('%s: unknown outcome for at-most-once, failure for at-least-once', async (_, call) => {
    expect(kindsOf(await errorOf(call()))).toEqual(['unknown', 'answered']);
  });

  it('treats a failure to connect as retryable', async () => {
    expect(kindsOf(await errorOf(fetch('http://127.0.0.1:9')))).toEqual(['answered', 'answered']);
  });
});

const buildError = (fields: object, cause?: unknown): Error => Object.assign(new Error('x', { cause }), fields);

it.each([
  ['a connect timeout', buildError({ code: 'ETIMEDOUT', syscall: 'connect' }), 'answered'],
  [
    'a connect timeout on every address of a host',
    buildError(
      {},
      Object.assign(new AggregateError([buildError({ code: 'ETIMEDOUT', syscall: 'connect' })]), { code: 'ETIMEDOUT' }),
    ),
    'answered',
  ],
  [
    'a connect timeout wrapped by axios',
    buildError({ code: 'ETIMEDOUT' }, buildError({ code: 'ETIMEDOUT', syscall: 'connect' })),
    'answered',
  ],
  ['a network failure during a read', buildError({ code: 'ENETUNREACH', syscall: 'read' }), 'unknown'],
  ['an axios timeout', buildError({ name: 'AxiosError', code: 'ECONNABORTED' }), 'unknown'],
  [
    'a connection reset wrapped by the handler',
    buildError({}, buildError({ code: 'ECONNRESET', syscall: 'read' })),
    'unknown',
  ],
  [
    'a MongoDB network error in the handler',
    buildError({ name: 'MongoNetworkError' }, buildError({ code: 'ECONNRESET' })),
    'answered',
  ],
  ['an HTTP 500 response', buildError({ status: 500 }), 'answered'],
])('classifies %s', (_, error, kind) => expect(kindsOf(error)).toEqual([kind, 'answered']));
