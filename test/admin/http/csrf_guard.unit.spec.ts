import { expect, it } from '@jest/globals';
import { isUntrustedOrigin } from '../../../src/admin/http/csrf.guard.js';

const HOST = { host: 'jobs.example.com' };
const CONSOLE = 'https://ops.example.com';

it.each<[foreign: boolean, who: string, headers: Record<string, string>]>([
  [false, 'a non-browser client', {}],
  [false, 'a same-origin page', { 'sec-fetch-site': 'same-origin', origin: 'https://jobs.example.com' }],
  [
    false,
    'a same-origin page behind a proxy with another host name',
    { 'sec-fetch-site': 'same-origin', origin: 'https://x.org' },
  ],
  [false, 'the address bar', { 'sec-fetch-site': 'none' }],
  [false, 'a page from an allowed origin', { 'sec-fetch-site': 'same-site', origin: CONSOLE }],
  [false, 'an old browser, same origin', { origin: 'https://jobs.example.com' }],
  [true, 'a cross-site page', { 'sec-fetch-site': 'cross-site', origin: 'https://evil.org' }],
  [true, 'another subdomain', { 'sec-fetch-site': 'same-site', origin: 'https://shop.example.com' }],
  [true, 'an old browser, cross-site page', { origin: 'https://evil.org' }],
  [true, 'a sandboxed page', { origin: 'null' }],
  [true, 'another port', { origin: 'https://jobs.example.com:8443' }],
])('the cross-origin check returns %s for %s', (foreign, _, headers) => {
  expect(isUntrustedOrigin({ ...HOST, ...headers }, [CONSOLE])).toBe(foreign);
});
