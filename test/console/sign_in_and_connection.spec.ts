/** Browser tests of sign-in, outages and live updates. */
import { describe, expect, it } from '@jest/globals';
import type { ServerResponse } from 'node:http';
import type { Page } from 'playwright-core';
import { setTimeout as pause } from 'node:timers/promises';
import { waitFor } from '../support/wait_for.js';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { findAccessibilityIssues, takePageErrors } from './support/page_helpers.js';

const ctx = setUpBrowserTests();
const waitForTitle = (page: Page, title: string | RegExp): Promise<void> =>
  page.locator('main h1').filter({ hasText: title }).waitFor();

it('asks for a token once, stores it in the tab and clears it on request', async () => {
  ctx.api.token = 'open-sesame-123456';
  const page = await ctx.open('#/jobs', 'Sign in');
  expect(await findAccessibilityIssues(page)).toEqual([]);
  await page.getByLabel('Token').fill('wrong');
  await page.keyboard.press('Enter');
  await page.getByText('This token was not accepted.').waitFor();
  await page.getByLabel('Token').fill(ctx.api.token);
  await page.keyboard.press('Enter');
  await waitForTitle(page, '43 jobs are dead');
  await page.reload();
  await waitForTitle(page, '43 jobs are dead');
  expect(await page.evaluate('JSON.stringify(localStorage) + document.cookie')).not.toContain('sesame');

  await page.keyboard.press('?');
  await page.getByRole('button', { name: 'Clear token' }).click();
  await waitForTitle(page, 'Sign in');
});

describe('behind a proxy', () => {
  const redirect = (location: string) => (_: unknown, response: ServerResponse) => {
    response.writeHead(302, { Location: location }).end();
    return true;
  };
  const sendSignInPage = (_: unknown, response: ServerResponse): boolean => {
    response.writeHead(200, { 'Content-Type': 'text/html' }).end('<form>Sign in</form>');
    return true;
  };

  it.each([
    ['redirects to its sign-in page', redirect('/login')],
    ['redirects to another origin', redirect('http://login.invalid/')],
    ['responds with its sign-in page', sendSignInPage],
  ])('asks the user to sign in and then continues if the proxy %s', async (_, proxy) => {
    const page = await ctx.open('#/targets', /paused/);
    ctx.api.proxy = proxy;
    await waitForTitle(page, 'Sign in');
    await page.getByText('Your session has expired.').waitFor();
    expect(await page.locator('.banner p').count()).toBe(0);
    expect(await findAccessibilityIssues(page)).toEqual([]);
    ctx.api.proxy = undefined;
    await page.getByRole('button', { name: 'Sign in again' }).click();
    await waitForTitle(page, /paused/);
    takePageErrors(); // discard the Content Security Policy error caused by the redirect
  });

  it('stays on the sign-in page if the session is still expired', async () => {
    const page = await ctx.open('#/targets', /paused/);
    let requests = 0;
    ctx.api.proxy = (...call) => (requests++, sendSignInPage(...call));
    await waitForTitle(page, 'Sign in');
    const before = requests;
    await page.getByRole('button', { name: 'try again' }).click();
    await waitFor('another request', () => requests > before);
    await waitForTitle(page, 'Sign in');
  });

  it('follows redirects that only add a trailing slash', async () => {
    ctx.api.proxy = (request, response) => {
      const [path, query] = request.url!.split('?');
      if (path!.endsWith('/')) return false;
      response.writeHead(308, { Location: `${path}/${query ? `?${query}` : ''}` }).end();
      return true;
    };
    const page = await ctx.open('#/targets', /paused/);
    await page.getByRole('button', { name: 'Pause…' }).first().click();
    await page.getByLabel('Reason').fill('why not');
    await page.getByRole('button', { name: 'Pause', exact: true }).click();
    await page.locator('dialog').waitFor({ state: 'detached' });
    expect(ctx.api.changes).toHaveLength(1);
  });
});

it('shows the reason when access is denied', async () => {
  ctx.api.overrides.set(/me$/, { status: 403, code: 'forbidden', message: ['this needs an administrator'] });
  const page = await ctx.open('#/', 'Access denied.');
  await page.getByText('“this needs an administrator”').waitFor();
  expect(ctx.api.reads.toSorted()).toEqual(['me', 'overview']); // both are requested at startup
});

it('keeps the data and disables actions during an outage, then recovers', async () => {
  const page = await ctx.open('#/', 'Four issues need attention.');
  ctx.api.overrides.set(/./, undefined);
  ctx.api.pulse({ jobs: '1' });
  await page
    .getByText('The admin API is not responding. Jobs may still be running normally. Showing data from')
    .waitFor();
  await waitForTitle(page, 'Four issues need attention.');
  expect(await page.getByRole('button', { name: 'Resume…' }).isDisabled()).toBe(true);
  ctx.api.overrides.clear();
  await page.getByRole('button', { name: 'Reconnect' }).click();
  await page.getByText('Showing data from').waitFor({ state: 'detached' });
  expect(await page.getByRole('button', { name: 'Resume…' }).isDisabled()).toBe(false);
});

it('shows a database outage and the age of the data until a database query succeeds', async () => {
  const page = await ctx.open('#/', 'Four issues need attention.');
  // Fail all routes except `GET /me` and `GET /events`, which do not need the database.
  const unavailable = { status: 503, code: 'unavailable', message: 'what this needs cannot be reached' };
  ctx.api.overrides.set(/^(?!GET (me|events)$)/, unavailable);
  const banner = page.locator('.banner');
  await banner.getByText(/^The database is unavailable\. Showing data from \d\d:\d\d:\d\d\. Reconnect$/).waitFor();
  await page.evaluate(`new MutationObserver(() => (document.body.dataset.blinked = 'yes'))
    .observe(document.querySelector('.banner'), { childList: true, subtree: true })`);
  ctx.api.reads.length = 0;
  await waitFor('three more requests', () => ctx.api.reads.filter((path) => path === 'overview').length > 2, 60_000);
  expect(await page.evaluate('document.body.dataset.blinked')).toBeUndefined();
  expect(await page.getByRole('button', { name: 'Resume…' }).isDisabled()).toBe(true);

  await page.reload();
  await banner.getByText(/^The database is unavailable\. Reconnect$/).waitFor();
  await waitForTitle(page, 'Failed to load.');
  ctx.api.overrides.clear();
  await waitForTitle(page, 'Four issues need attention.');
  expect(await banner.locator('p').count()).toBe(0);
});

it('defers new rows while the pointer is over the list', async () => {
  const page = await ctx.open('#/jobs');
  await page.locator('.groups > li').first().hover();
  const [job] = ctx.api.data.jobs;
  ctx.api.data.jobs.unshift({ ...job!, _id: 'f'.repeat(24), death: { class: 'answered', error: 'a new error' } });
  await waitFor('the stream', () => Promise.resolve(ctx.api.streams.size === 1));
  ctx.api.pulse({ dead: new Date().toISOString() });
  const notice = page.getByRole('button', { name: /^1 more since \d\d:\d\d:\d\d$/ });
  await notice.waitFor();
  expect(await page.getByText('a new error').count()).toBe(0);
  await notice.click();
  await page.getByText('a new error').waitFor();
});

it('updates the headline even while list updates are deferred', async () => {
  const { overview } = ctx.api.data;
  const { needs } = overview;
  overview.needs = [];
  const page = await ctx.open('#/', 'Nothing needs attention.');
  await page.locator('.handled li').first().hover();
  overview.needs = needs;
  await waitForTitle(page, 'Four issues need attention.');
  expect(await page.title()).toMatch(/^Four issues need attention\./);
  await page.getByRole('button', { name: /^4 more since/ }).waitFor();
  expect(await page.locator('.issues').count()).toBe(0);
});

it.each(['#/jobs?together=no', '#/jobs'])(
  'keeps the extra pages of %s open when another job becomes DEAD',
  async (hash) => {
    const { jobs } = ctx.api.data;
    const [job] = jobs;
    const addDeadJob = (no: number): number => jobs.unshift({ ...job!, _id: `${no}`.padStart(24, 'f') });
    for (let no = 0; no < 150; no++) addDeadJob(no);
    const page = await ctx.open(hash);
    const rows = page.locator('main a.key');
    const more = page.getByRole('button', { name: 'Show more' });
    await more.waitFor();
    const first = await rows.count();
    for (const pages of [2, 3]) {
      await more.click();
      await rows.nth(pages * first - 1).waitFor();
    }
    await page.mouse.move(0, 0);
    await waitFor('the stream', () => ctx.api.streams.size === 1);
    addDeadJob(150);
    ctx.api.pulse({ dead: '1', changes: '1' });
    await page.getByRole('button', { name: /^1 more since/ }).waitFor();
    expect(await rows.count()).toBe(3 * first);
  },
);

it('refetches after a change event, and closes the stream when live updates are off', async () => {
  const page = await ctx.open('#/audit');
  await waitFor('the stream', () => Promise.resolve(ctx.api.streams.size === 1));
  await pause(3_100); // wait out the minimum refetch interval of 3 s
  ctx.api.reads.length = 0;
  ctx.api.pulse({ changes: new Date().toISOString() });
  // Without the change event, the next poll would come after 30 s.
  await waitFor('the audit refetch', () => Promise.resolve(ctx.api.reads.includes('audit')), 15_000);
  await page.keyboard.press('l');
  await waitFor('the end of the stream', () => Promise.resolve(ctx.api.streams.size === 0));
  await page.getByText('Not live').waitFor();
});
