/** Browser tests of navigation: shareable URLs, the back button, keyboard shortcuts and search. */
import { expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { findAccessibilityIssues } from './support/page_helpers.js';

const ctx = setUpBrowserTests();
const waitForTitle = (page: Page, title: string | RegExp): Promise<void> =>
  page.locator('main h1').filter({ hasText: title }).waitFor();
const hashOf = (page: Page): string => new URL(page.url()).hash;

it('restores a view from its URL and supports the back button', async () => {
  const page = await ctx.open('#/');
  await page.getByRole('link', { name: 'View jobs' }).first().click();
  await waitForTitle(page, '41 jobs in http:invoices are dead (2 causes).');
  const link = page.url();
  await page.getByRole('link', { name: 'DO-48286' }).click();
  await waitForTitle(page, 'The invoice for DO-48286 failed.');
  await page.getByRole('link', { name: 'Next' }).click();
  await waitForTitle(page, 'The invoice for DO-48284 failed.');
  await page.goBack();
  await waitForTitle(page, 'The invoice for DO-48286 failed.');
  await page.goBack();
  await waitForTitle(page, '41 jobs in http:invoices are dead');
  await page.goBack();
  await waitForTitle(page, 'Four issues need attention.');
  const other = await ctx.open(new URL(link).hash);
  await waitForTitle(other, '41 jobs in http:invoices are dead (2 causes).');
});

it('adds and removes target and key filters', async () => {
  const page = await ctx.open('#/jobs');
  const field = page.getByLabel('Filter the list');
  await field.fill('kafka:orders');
  await field.press('Enter');
  await waitForTitle(page, '2 jobs in kafka:orders are dead (1 cause).');
  await field.fill('DO-48198');
  await field.press('Enter');
  await waitForTitle(page, '1 job in kafka:orders with key DO-48198 is dead.');
  // The tabs show no counts, because the server does not count by key.
  expect(await page.locator('.tabs a').allTextContents()).toEqual(['Dead ', 'Waiting ', 'Running ', 'Done ']);
  expect(hashOf(page)).toBe('#/jobs?status=DEAD&target=kafka%3Aorders&key=DO-48198');
  await page.getByRole('link', { name: 'kafka:orders Remove this filter' }).click();
  await waitForTitle(page, '1 job with key DO-48198 is dead.');
  await page.getByRole('link', { name: 'DO-48198 Remove this filter' }).click();
  await waitForTitle(page, '43 jobs are dead (3 causes).');
});

it('supports keyboard shortcuts', async () => {
  const page = await ctx.open('#/');
  await page.keyboard.press('g');
  await page.keyboard.press('j');
  await waitForTitle(page, '43 jobs are dead');
  await page.getByRole('link', { name: 'DO-48290' }).waitFor();
  for (const key of ['j', 'j', 'x']) await page.keyboard.press(key);
  await page.getByText('1 selected').waitFor();
  await page.keyboard.press('r');
  await page.getByRole('heading', { name: 'Retry this job?' }).waitFor();
  await page.keyboard.press('Escape');
  await page.keyboard.press('Escape');
  expect(await page.locator('.selection').count()).toBe(0);
  await page.keyboard.press('Enter');
  await waitForTitle(page, /^The invoice for DO-48290 failed/);
  const dark = 'getComputedStyle(document.documentElement).colorScheme';
  await page.keyboard.press('t');
  expect(await page.evaluate(dark)).toBe('dark');
  await page.keyboard.press('u');
  await page.getByRole('button', { name: 'UTC' }).waitFor();
});

it('finds and summarizes the jobs of a key', async () => {
  const page = await ctx.open('#/');
  await page.keyboard.press('/');
  await page.keyboard.type('DO-48213');
  const found = page.locator('.found');
  await found.getByText('The invoice failed, dead since').waitFor();
  expect(await found.locator('.key-history li').count()).toBe(4);
  expect(await findAccessibilityIssues(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await waitForTitle(page, 'The invoice for DO-48213 failed.');
  expect(await page.locator('dialog').count()).toBe(0);
});

it('warns if the search did not cover all waiting jobs', async () => {
  const page = await ctx.open('#/');
  const found = page.locator('.found');
  let response: object = { data: [], more: false, only_newest: 10_000 };
  await page.route('**/search*', (route) => route.fulfill({ json: response }));
  await page.keyboard.press('/');
  await page.keyboard.type('DO-1');
  await found.getByText('No match for “DO-1” in running jobs, dead jobs or the newest 10,000 waiting jobs.').waitFor();
  expect(await found.textContent()).not.toContain('No waiting');
  expect(await findAccessibilityIssues(page)).toEqual([]);

  const jobs = ctx.api.data.jobs.filter(({ key }) => key === 'DO-48213');
  response = { data: jobs.map((job) => ({ ...job, found_by: 'key' })), more: true, only_newest: 10_000 };
  await page.keyboard.press('ControlOrMeta+a');
  await page.keyboard.type('DO-48213');
  await found.getByText('Not all results are shown.').waitFor();
  await found.getByText('Only the newest 10,000 waiting jobs were searched.').waitFor();
  await found.getByRole('link', { name: 'Search older jobs' }).click();
  await waitForTitle(page, 'with key DO-48213');
});

it('links from an incomplete search to the waiting jobs with the typed key', async () => {
  const page = await ctx.open('#/');
  await page.route('**/search*', (route) => route.fulfill({ json: { data: [], more: false, only_newest: 10_000 } }));
  await page.keyboard.press('/');
  await page.keyboard.type('a1b2-c3');
  const found = page.locator('.found');
  await found.getByText('search older jobs for the key a1b2-c3 or A1B2-C3').waitFor();
  await found.getByRole('link', { name: 'a1b2-c3', exact: true }).click();
  await waitForTitle(page, 'with key a1b2-c3');
});

it.each(['#DO-48213', 'do-48213,', '(do-48213).'])(
  'finds a key despite punctuation or lower case: %s',
  async (text) => {
    const page = await ctx.open('#/');
    await page.keyboard.press('/');
    await page.keyboard.type(text);
    await page.keyboard.press('Enter');
    await waitForTitle(page, 'The invoice for DO-48213 failed.');
  },
);

it.each([
  ['http:invoices', 'http:invoices has 41 dead jobs.'],
  ['stock_report', /^stock_report failed/],
])('opens the target or schedule with the exact name instead of one of its jobs: %s', async (name, title) => {
  const page = await ctx.open('#/');
  await page.route('**/search*', (route) =>
    route.fulfill({ json: { data: ctx.api.data.jobs.slice(0, 9), more: true } }),
  );
  await page.keyboard.press('/');
  await page.keyboard.type(name);
  await page.locator('.result-links b').getByText(name, { exact: true }).waitFor();
  await page.keyboard.press('Enter');
  await waitForTitle(page, title);
});

it("shows jobs with the same key that the job list's scan would not reach", async () => {
  const { _id } = ctx.api.data.jobs.find(({ key }) => key === 'DO-48213')!;
  const page = await ctx.open('#/');
  await page.route('**/jobs?key=*', (route) => route.fulfill({ json: { data: [], total: 0, total_at_least: true } }));
  await page.evaluate(`location.hash = '#/jobs/${_id}'`);
  await page.getByRole('heading', { name: 'Jobs with key DO-48213' }).waitFor();
  expect(await page.locator('.key-history li').count()).toBe(4);
});

it('filters the audit log by key or user', async () => {
  const page = await ctx.open('#/audit');
  const field = page.getByLabel('Filter the list');
  for (const [text, title] of [
    ['DO-47102', 'Changes matching DO-47102'],
    ['jonas', 'Changes by jonas'],
    ['nobody', 'Changes matching nobody'],
  ] as const) {
    await page.evaluate("location.hash = '#/audit'");
    await waitForTitle(page, 'The last change');
    await field.fill(text);
    await field.press('Enter');
    await waitForTitle(page, title);
    expect(await page.locator('.audit li').count()).toBe(text === 'nobody' ? 0 : text === 'jonas' ? 3 : 1);
  }
  await page.getByText('No matching changes.').waitFor();
});

it('finds targets and schedules by name, and explains an empty result', async () => {
  const page = await ctx.open('#/');
  await page.getByRole('button', { name: 'Search by key or ID' }).click();
  const field = page.getByLabel('Search', { exact: true }).last();
  await field.fill('stock');
  await page.locator('.result-links a').nth(1).waitFor();
  expect(await page.locator('.result-links b').allTextContents()).toEqual(['kafka:stock-levels', 'stock_report']);
  await field.fill('DO-1');
  await page.getByText('No waiting, running or dead jobs match “DO-1”.').waitFor();
  await page.getByText('Search needs the complete key or ID.').waitFor();
  await field.fill('stock_re');
  await page.locator('.result-links').getByText('stock_report').waitFor();
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await waitForTitle(page, 'stock_report failed');
});

it('links each issue to its section in the bundled runbook', async () => {
  const page = await ctx.open('#/');
  const links = page.locator('.issues .runbook-link');
  expect(await links.evaluateAll((all) => all.map((link) => (link as unknown as { hash: string }).hash))).toEqual([
    '#dead-jobs',
    '#schedule-fails-or-does-not-run',
    '#dead-jobs',
    '#target-paused-by-an-admin',
  ]);
  const [opened] = await Promise.all([page.waitForEvent('popup'), links.first().click()]);
  await opened.getByRole('heading', { name: 'Dead jobs', exact: true }).waitFor();
  expect(await findAccessibilityIssues(opened)).toEqual([]);
});

it('escapes HTML in a payload and marks redacted values', async () => {
  const id = ctx.api.data.jobs.find((job) => job.key === 'DO-48213')!._id;
  const page = await ctx.open(`#/jobs/${id}`);
  await page.getByText('<img src=x onerror=alert(1)>').waitFor();
  expect(await page.locator('main img').count()).toBe(0);
  await page.getByText('redacted').waitFor();
});
