import { expect, it } from '@jest/globals';
import { isForeign } from '../../../src/admin/http/request.guard.js';

const HOST = { host: 'jobs.example.com' };
const CONSOLE = 'https://ops.example.com';

it.each<[foreign: boolean, who: string, headers: Record<string, string>]>([
  [false, 'no browser', {}],
  [false, 'a page of the same origin', { 'sec-fetch-site': 'same-origin', origin: 'https://jobs.example.com' }],
  [
    false,
    'the same behind a proxy that has another name',
    { 'sec-fetch-site': 'same-origin', origin: 'https://x.org' },
  ],
  [false, 'the address bar', { 'sec-fetch-site': 'none' }],
  [false, 'a page of an origin that the options name', { 'sec-fetch-site': 'same-site', origin: CONSOLE }],
  [false, 'an old browser, same origin', { origin: 'https://jobs.example.com' }],
  [true, 'a foreign page', { 'sec-fetch-site': 'cross-site', origin: 'https://evil.org' }],
  [true, 'a sister domain', { 'sec-fetch-site': 'same-site', origin: 'https://shop.example.com' }],
  [true, 'an old browser, foreign page', { origin: 'https://evil.org' }],
  [true, 'a sandboxed page', { origin: 'null' }],
  [true, 'another port', { origin: 'https://jobs.example.com:8443' }],
])('is %s: %s', (foreign, _, headers) => {
  expect(isForeign({ ...HOST, ...headers }, [CONSOLE])).toBe(foreign);
});
