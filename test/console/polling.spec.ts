/** Browser tests of polling and caching: hidden tabs, cached responses, refetches after an action, and clock skew. */
import { describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { waitFor } from '../support/wait_for.js';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { waitForHeadline, holdRequests } from './support/page_helpers.js';

const ctx = setUpBrowserTests();

const GROUPS = 'jobs/dead/groups';
const reads = (path: string): number => ctx.api.reads.filter((each) => each === path).length;
const dialog = (page: Page): ReturnType<Page['locator']> => page.locator('dialog[open]');
const press = (page: Page, name: string): Promise<void> => page.getByRole('button', { name }).first().click();
const waitForStream = (): Promise<void> => waitFor('the event stream', () => ctx.api.streams.size === 1);

it('sends no requests in a hidden tab and refetches when the tab is visible again', async () => {
  const page = await ctx.open('#/jobs');
  await page.clock.install();
  const show = (shown: boolean): Promise<void> =>
    page.evaluate(`Object.defineProperty(document, 'hidden', { configurable: true, value: ${!shown} });
      document.dispatchEvent(new Event('visibilitychange'));`);
  ctx.api.reads.length = 0;
  await page.reload();
  await waitForHeadline(page, '43 jobs are dead');
  await waitForStream();
  await waitFor('the initial requests', () => ['overview', 'jobs/stats', GROUPS].every(reads));

  await show(false);
  await waitFor('the stream is closed', () => ctx.api.streams.size === 0);
  ctx.api.reads.length = 0;
  await page.clock.runFor(120_000);
  expect(ctx.api.reads).toEqual([]);

  await show(true);
  await waitForStream();
  await page.clock.runFor(2_000);
  await waitFor('the refetches', () => ['overview', 'jobs/stats', GROUPS].every(reads));
});

/** Makes every response of the fake API report that it has been in the server's cache for `ms` milliseconds. */
const setResponseAge = (ms: number): void => {
  ctx.api.proxy = (_, response) => (response.setHeader('Sidelane-Age-Ms', ms), false);
};

describe("a response from the server's cache", () => {
  it('is accepted, except after a user action, even across a reload', async () => {
    const cacheHeaders: (string | undefined)[] = [];
    ctx.api.proxy = ({ url, headers }) => {
      if (url!.includes(GROUPS)) cacheHeaders.push(headers['cache-control']);
      return false;
    };
    const page = await ctx.open('#/jobs');
    expect(cacheHeaders).toEqual(['max-age=15']);
    await page.getByLabel(/^Select “in flight/).check();
    await press(page, 'Retry…');
    await dialog(page).getByRole('checkbox').check();
    await dialog(page).getByRole('button', { name: 'Retry 2 jobs' }).click();
    await dialog(page).waitFor({ state: 'detached' });
    await waitForHeadline(page, '41 jobs are dead');
    await page.reload();
    await waitForHeadline(page, '41 jobs are dead');
    expect(cacheHeaders.slice(1).every((each) => each !== 'max-age=15')).toBe(true);
    expect(cacheHeaders.length).toBeGreaterThan(2);
  });

  it('moves the cutoff time of a selection back by its age', async () => {
    setResponseAge(60_000);
    const page = await ctx.open('#/jobs');
    const opened_at = Date.now();
    await page.getByLabel(/^Select “in flight/).check();
    await press(page, 'Retry…');
    await dialog(page).getByRole('checkbox').check();
    await dialog(page).getByRole('button', { name: 'Retry 2 jobs' }).click();
    await waitFor('the retry request', () => ctx.api.changes.length > 0);
    const { to } = ctx.api.changes[0]!.body['filter'] as { to: string };
    expect(Date.parse(to)).toBeLessThanOrEqual(opened_at - 60_000);
  });

  it('is refetched if it is older than the last change event', async () => {
    setResponseAge(8_000);
    await ctx.open('#/jobs');
    await waitForStream();
    const before = reads(GROUPS);
    ctx.api.pulse({ dead: 'now' });
    await waitFor('two refetches', () => reads(GROUPS) === before + 2, 15_000);
  });

  it('is refetched even if the change event arrived before the view opened', async () => {
    setResponseAge(14_000);
    const page = await ctx.open('#/');
    await waitForStream();
    const before = reads('overview');
    ctx.api.pulse({ changes: 'by somebody' });
    await waitFor('the overview refetch', () => reads('overview') > before);
    await page.evaluate("location.hash = '#/targets'");
    await waitFor('the first request', () => reads('targets') === 1);
    await waitFor('the refetch', () => reads('targets') === 2, 9_500); // the next regular poll is 10 s away
  });

  it('does not replace newer data from another pod', async () => {
    const page = await ctx.open('#/jobs', '43 jobs are dead');
    await waitForStream();
    ctx.api.data.jobs = ctx.api.data.jobs.filter(({ target }) => target !== 'kafka:orders');
    setResponseAge(60_000);
    const before = reads(GROUPS);
    ctx.api.pulse({ dead: 'now' });
    await waitFor('two refetches', () => reads(GROUPS) === before + 2, 15_000);
    expect(await page.locator('main h1').textContent()).toMatch(/^43 jobs are dead/);
    ctx.api.proxy = undefined;
    await waitForHeadline(page, '41 jobs are dead');
  });
});

it('repeats a request that was in progress during a user action', async () => {
  const page = await ctx.open('#/targets');
  await press(page, 'Resume…');
  await dialog(page).getByLabel('Reason').fill('it is back');
  const release = await holdRequests(page, '**/targets');
  const pendingRequest = page.waitForRequest('**/targets');
  ctx.api.pulse({ changes: 'by somebody' });
  await pendingRequest;
  await dialog(page).getByRole('button', { name: 'Resume' }).click();
  await dialog(page).waitFor({ state: 'detached' });
  const before = reads('targets');
  release();
  // the next regular poll is 10 s away
  await waitFor('both requests', () => reads('targets') === before + 2, 5_000);
});

it("bypasses the server's cache in other tabs after a user action", async () => {
  const page = await ctx.open('#/targets');
  const other = await page.context().newPage();
  await other.goto(`${ctx.api.url}#/schedules`);
  await waitForHeadline(other, /./);
  await press(page, 'Resume…');
  await dialog(page).getByLabel('Reason').fill('it is back');
  await dialog(page).getByRole('button', { name: 'Resume' }).click();
  await dialog(page).waitFor({ state: 'detached' });
  const request = await other.waitForRequest('**/schedules');
  expect(request.headers()['cache-control']).not.toBe('max-age=15');
});

describe('with a wrong browser clock', () => {
  const SKEW_MS = 600_000;

  it('refreshes the overview if the clock is ahead', async () => {
    const page = await ctx.open('#/');
    await page.clock.install({ time: Date.now() + SKEW_MS });
    await page.reload();
    await waitForHeadline(page, 'Four issues need attention.');
    await waitForStream();
    ctx.api.data.overview.needs = [];
    setResponseAge(1_000);
    ctx.api.pulse({ dead: 'now' });
    await waitForHeadline(page, 'Nothing needs attention.');
  });

  it('keeps refreshing and fetches the database time if the clock is set back', async () => {
    const page = await ctx.open('#/');
    await page.clock.install();
    await page.reload();
    await waitForHeadline(page, 'Four issues need attention.');
    await waitForStream();
    const before = reads('me');
    await page.clock.setSystemTime(Date.now() - SKEW_MS);
    ctx.api.data.overview.needs = [];
    setResponseAge(1_000);
    await waitForHeadline(page, 'Nothing needs attention.');
    await waitFor('the request for the database time', () => reads('me') > before);
  });

  it('accepts cached responses again if the clock was set back after an action', async () => {
    const page = await ctx.open('#/targets');
    await page.evaluate(`localStorage.setItem('sidelane.changed_at', ${Date.now() + SKEW_MS})`);
    const request = page.waitForRequest('**/targets');
    await page.reload();
    expect((await request).headers()['cache-control']).toBe('max-age=15');
  });
});
