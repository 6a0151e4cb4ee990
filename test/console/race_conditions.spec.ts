/** Browser tests of races: slow or failed responses, and concurrent changes by other users. */
import { describe, expect, it } from '@jest/globals';
import type { Page, Route } from 'playwright-core';
import { waitFor } from '../support/wait_for.js';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { takePageErrors, holdRequests } from './support/page_helpers.js';

const ctx = setUpBrowserTests();

const dialog = (page: Page): ReturnType<Page['locator']> => page.locator('dialog[open]');
const press = (page: Page, name: string | RegExp): Promise<void> => page.getByRole('button', { name }).first().click();
const waitForTitle = (page: Page, title: string | RegExp): Promise<void> =>
  page.locator('main h1').filter({ hasText: title }).waitFor();
const waitForProgress = (page: Page, text: string | RegExp): Promise<void> =>
  page.locator('.action-progress').getByText(text).waitFor();
const focused = (page: Page): Promise<string> =>
  page.evaluate<string>('document.activeElement.getAttribute("href") ?? document.activeElement.tagName');

describe('while the next view loads', () => {
  it('keeps the previous list and its headline together', async () => {
    const page = await ctx.open('#/jobs?target=http%3Ainvoices', '41 jobs in http:invoices are dead');
    const release = await holdRequests(page, '**/jobs/dead/groups?target=kafka%3Aorders*');
    await page.getByLabel(/^Select “422/).check();
    await page.evaluate("location.hash = '#/jobs?target=kafka%3Aorders'");
    await page.locator('main.leaving').waitFor();
    await waitForTitle(page, '41 jobs in http:invoices are dead');
    expect(await page.locator('.groups').textContent()).toContain('422: tax number missing');
    release();
    await waitForTitle(page, '2 jobs in kafka:orders are dead');
    expect(await page.locator('.groups').textContent()).not.toContain('422');
    expect(await page.locator('.selection, main.leaving').count()).toBe(0);
  });

  it('keeps the previous job page', async () => {
    const [one, other] = ctx.api.data.jobs.filter(({ status }) => status === 'DEAD');
    const page = await ctx.open(`#/jobs/${one!._id}`, one!.key);
    const release = await holdRequests(page, `**/jobs/${other!._id}`);
    await page.evaluate(`location.hash = '#/jobs/${other!._id}'`);
    await page.locator('main.leaving').waitFor();
    await waitForTitle(page, one!.key!);
    release();
    await waitForTitle(page, other!.key!);
  });
});

describe('when another user changes the selected jobs first', () => {
  it('retries the remaining jobs and reports the excluded job', async () => {
    const page = await ctx.open('#/jobs?target=http%3Ainvoices&together=no', '41 jobs');
    const boxes = page.locator('main tbody input[type=checkbox]');
    for (const index of [0, 1, 2]) await boxes.nth(index).check();
    const label = await boxes.nth(1).getAttribute('aria-label');
    ctx.api.data.jobs = ctx.api.data.jobs.filter(
      ({ key, status }) => status !== 'DEAD' || !label!.includes(`${key} in`),
    );
    await press(page, 'Retry…');
    await dialog(page).getByRole('button', { name: 'Retry 3 jobs' }).click();
    await waitForProgress(page, '1 excluded: changed or failed again since you selected it');
    await waitForProgress(page, 'All 2 succeeded.');
  });

  it('skips the remaining jobs and reports the excluded job', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “in flight/).check();
    await press(page, 'Skip…');
    await page.keyboard.type('2'); // the confirmation field already has the focus
    const [gone] = ctx.api.data.jobs.filter(({ status, target }) => status === 'DEAD' && target === 'kafka:orders');
    ctx.api.data.jobs = ctx.api.data.jobs.filter((job) => job !== gone);
    await dialog(page).getByRole('button', { name: 'Skip 2 jobs' }).click();
    await waitForProgress(page, 'Skipped 1 job.');
    await waitForProgress(page, '1 excluded: changed or failed again since you selected it');
    expect(await focused(page)).toBe('MAIN');
  });

  it('reports a conflict if no job of the group remains', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “in flight/).check();
    await press(page, 'Retry…');
    ctx.api.data.jobs = ctx.api.data.jobs.filter(({ target }) => target !== 'kafka:orders');
    await dialog(page).getByRole('checkbox').check();
    await dialog(page).getByRole('button', { name: 'Retry 2 jobs' }).click();
    await dialog(page).getByText('The state has changed.').waitFor();
  });
});

it('does not resume a target that another user paused after the dialog opened', async () => {
  const page = await ctx.open('#/targets');
  const resume = page.getByRole('row', { name: 'webhook:partners' }).getByRole('button', { name: 'Resume…' });
  await resume.click();
  await dialog(page).getByText('Unreachable: connect ECONNREFUSED').waitFor();
  const reason = 'restore running, send nothing until 04:00';
  const since = new Date().toISOString();
  const target = ctx.api.data.targets.find(({ name }) => name === 'webhook:partners')!;
  Object.assign(target, { paused_by: 'admin', actor: 'ben', reason, since });
  await dialog(page).getByLabel('Reason').fill('the partner is back');
  await dialog(page).getByRole('button', { name: 'Resume' }).click();
  await dialog(page)
    .getByText(`The state has changed. Nothing was changed: the target was paused by ben: ${reason}.`)
    .waitFor();
  await dialog(page).getByRole('button', { name: 'Close' }).click();

  await resume.click();
  await dialog(page).getByText(`Paused by ben: “${reason}”`).waitFor();
  await dialog(page).getByLabel('Reason').fill('the restore is over');
  await dialog(page).getByRole('button', { name: 'Resume' }).click();
  await dialog(page).waitFor({ state: 'hidden' });
});

it('disables Resume if the target fails to load', async () => {
  const page = await ctx.open('#/targets');
  ctx.api.overrides.set(/^GET targets\/./, { status: 500, code: 'internal_error', message: ['the request failed'] });
  await press(page, 'Resume…');
  await dialog(page).getByText('Failed to load the target').waitFor();
  expect(await dialog(page).getByRole('button', { name: 'Resume' }).isDisabled()).toBe(true);
});

describe('a dead job that failed again with an unknown outcome after the user saw it', () => {
  const failAgain = (key: string): void => {
    const job = ctx.api.data.jobs.find((one) => one.key === key && one.status === 'DEAD')!;
    Object.assign(job, { closed_at: new Date().toISOString(), death: { class: 'unknown', error: 'no answer' } });
  };
  const rejection =
    'The state has changed. Nothing was changed: the job was retried and has become DEAD again; check its new error first.';

  it('is not retried from the outdated dialog', async () => {
    const { _id } = ctx.api.data.jobs.find(({ key }) => key === 'DO-48290')!;
    const page = await ctx.open(`#/jobs/${_id}`);
    await press(page, 'Retry…');
    await dialog(page).getByText('No risk of duplicates').waitFor();
    failAgain('DO-48290');
    await dialog(page).getByRole('button', { name: 'Retry job' }).click();
    await dialog(page).getByText(rejection).waitFor();
  });

  it.each([
    ['Retry…', 'Retry job'],
    ['Skip…', 'Skip job'],
  ])('is deselected after the conflict: %s', async (button, confirm) => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel('Select DO-48290').check();
    failAgain('DO-48290');
    await press(page, button);
    if (button === 'Skip…') await page.keyboard.type('1');
    await dialog(page).getByRole('button', { name: confirm }).click();
    await dialog(page).getByText(rejection).waitFor();
    await dialog(page).getByRole('button', { name: 'Close' }).click();
    expect(await page.locator('.selection').count()).toBe(0);
  });
});

describe('a slow or failed response', () => {
  it('is reported even after the dialog was closed', async () => {
    const page = await ctx.open('#/jobs?target=http%3Ainvoices&together=no', '41 jobs');
    await page.locator('main tbody input[type=checkbox]').first().check();
    let respond = (): void => undefined;
    const held = new Promise<void>((resolve) => (respond = resolve));
    await page.route('**/retry', async (route) => {
      await held;
      await route.fulfill({ status: 503, json: { code: 'commit_unknown', message: ['unknown'] } });
    });
    await press(page, 'Retry…');
    await dialog(page).getByRole('button', { name: 'Retry job' }).click();
    await dialog(page).getByRole('button', { name: 'Close' }).waitFor();
    await page.keyboard.press('Escape');
    respond();
    await waitForProgress(page, 'Retry this job? The action may have been applied.');
  });

  it('does not make Enter open the result of the previous search', async () => {
    const page = await ctx.open('#/');
    await page.keyboard.press('/');
    await page.keyboard.type('DO-48213');
    await page.locator('.found').getByText('The invoice failed, dead since').waitFor();
    await page.keyboard.press('ControlOrMeta+a');
    await page.keyboard.type('DO-48290');
    await page.keyboard.press('Enter');
    await waitForTitle(page, /DO-48290/);
  });

  it('is not shown as an empty search result', async () => {
    const page = await ctx.open('#/');
    await page.route('**/search*', (route) =>
      route.fulfill({ status: 503, json: { code: 'unavailable', message: ['the database is away'] } }),
    );
    await page.keyboard.press('/');
    await page.keyboard.type('DO-48213');
    await page.locator('.found').getByText('Search failed.').waitFor();
    expect(await page.locator('.found').textContent()).not.toContain('No waiting');
  });
});

it('shows the wait reason if a job is still waiting after Run now', async () => {
  const page = await ctx.open('#/jobs?status=PENDING');
  await page.route('**/run_now', async (route) =>
    route.fulfill({ json: { ...ctx.api.data.jobs[0], status: 'PENDING', wait_reason: 'target_paused' } }),
  );
  await page.locator('main a.key').first().click();
  await press(page, 'Run now…');
  await dialog(page).getByRole('button', { name: 'Run now' }).click();
  await waitForProgress(page, 'waiting for a paused target.');
});

describe('an open dialog', () => {
  const clickBackdrop = (page: Page): Promise<void> => page.mouse.click(5, 5);

  it('closes on a backdrop click, but never loses typed text to a click or the search shortcut', async () => {
    const page = await ctx.open('#/targets');
    await press(page, 'Pause…');
    await clickBackdrop(page);
    await dialog(page).waitFor({ state: 'hidden' });
    await press(page, 'Pause…');
    const field = dialog(page).getByLabel('Reason');
    await field.fill('a long reason');
    await clickBackdrop(page);
    await page.keyboard.press('ControlOrMeta+k');
    expect(await field.inputValue()).toBe('a long reason');
  });

  it('stays open if a drag ends on the backdrop', async () => {
    const page = await ctx.open('#/targets');
    await press(page, 'Pause…');
    const box = (await dialog(page).getByLabel('Reason').boundingBox())!;
    await page.mouse.move(box.x + box.width / 2, box.y + box.height / 2);
    await page.mouse.down();
    await page.mouse.move(5, 5);
    await page.mouse.up();
    expect(await dialog(page).count()).toBe(1);
  });

  it('continues a running action after a backdrop click or the search shortcut', async () => {
    ctx.api.batchSize = 1;
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “job timed out after/).check();
    await press(page, 'Retry…');
    await dialog(page).getByRole('checkbox').check();
    const release = await holdRequests(page, '**/jobs/bulk/retry');
    // Delay the request for the retry's outcome, because its response would replace the text that this test waits for.
    await holdRequests(page, '**/audit/*/outcome');
    await dialog(page).getByRole('button', { name: 'Retry 3 jobs' }).click();
    await dialog(page).getByRole('button', { name: 'Close' }).waitFor();
    await clickBackdrop(page);
    await page.keyboard.press('ControlOrMeta+k');
    release();
    await waitForProgress(page, 'Retried 3 jobs.');
  });
});

it('restores the focus to the opened row after going back', async () => {
  const page = await ctx.open('#/jobs?target=http%3Ainvoices&together=no', '41 jobs');
  const rows = page.locator('main a.key');
  const [second, third] = [await rows.nth(1).getAttribute('href'), await rows.nth(2).getAttribute('href')];
  await page.keyboard.press('j');
  await page.keyboard.press('j');
  await page.keyboard.press('Enter');
  await page.locator('.crumbs').waitFor();
  await page.goBack();
  await waitForTitle(page, '41 jobs');
  expect(await focused(page)).toBe(second);
  await page.keyboard.press('j');
  expect(await focused(page)).toBe(third);
});

it('focuses the first issue on the overview when j is pressed', async () => {
  const page = await ctx.open('#/');
  await page.keyboard.press('j');
  expect(await focused(page)).toMatch(/^#\//);
});

describe('when only some requests fail', () => {
  const errorResponse = (status: number, code = 'internal_error') => ({
    status,
    json: { code, message: ['the request failed'] },
  });

  it.each([500, 503])('retries the session request after a %i', async (status) => {
    const page = await ctx.open('#/');
    let failed = 0;
    await page.route('**/me', (route) => (failed++ === 0 ? route.fulfill(errorResponse(status)) : route.continue()));
    await page.reload();
    await waitForTitle(page, /./);
    expect(failed).toBe(2);
  });

  it('throttles requests to an endpoint that always fails', async () => {
    const page = await ctx.open('#/');
    let failed = 0;
    await page.route('**/jobs/stats*', (route) => (failed++, route.fulfill(errorResponse(503))));
    const began = performance.now();
    await page.evaluate("location.hash = '#/jobs'");
    await waitForTitle(page, '43 jobs are dead');
    await waitFor('the third request', () => failed > 2, 40_000);
    expect(performance.now() - began).toBeGreaterThan(5_000);
  });

  it('shows when stale data was last updated', async () => {
    const page = await ctx.open('#/');
    let fails = true;
    await page.route('**/overview', (route) => (fails ? route.fulfill(errorResponse(500)) : route.continue()));
    await page.locator('.banner').getByText('Some data was last updated at').waitFor();
    fails = false;
    await page.locator('.banner').getByText('Some data').waitFor({ state: 'detached' });
  });

  it('ignores a failed request of a view that the user has left', async () => {
    const page = await ctx.open('#/targets');
    await waitForTitle(page, /paused/);
    const intercepted = new Promise<Route>((resolve) => void page.route('**/targets', (route) => resolve(route)));
    const rejection = page.waitForResponse('**/targets');
    const held = await intercepted;
    await page.evaluate("location.hash = '#/audit'");
    await waitForTitle(page, /^The last change/);
    await held.fulfill(errorResponse(500));
    await rejection;
    await page.evaluate("location.hash = '#/jobs'");
    await waitForTitle(page, '43 jobs are dead');
    expect(await page.locator('.banner p').count()).toBe(0);
  });

  it('detects that access was revoked and restored', async () => {
    const page = await ctx.open('#/targets');
    let forbidden = true;
    await page.route('**/api/v1/**', (route) =>
      forbidden ? route.fulfill(errorResponse(403, 'forbidden')) : route.continue(),
    );
    await waitForTitle(page, 'Access denied.');
    expect(await page.locator('.banner p').count()).toBe(0);
    forbidden = false;
    await waitForTitle(page, /paused/);
  });

  it('keeps the navigation working if a view fails to render', async () => {
    const page = await ctx.open('#/');
    await page.route('**/targets', (route) => route.fulfill({ json: { data: [{}] } }));
    await page.evaluate("location.hash = '#/targets'");
    await waitForTitle(page, 'This view failed to render.');
    await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: 'Jobs' }).click();
    await waitForTitle(page, '43 jobs are dead');
    takePageErrors(); // discard the error that React logs
  });
});

it('shows no stale-data warning if the displayed job completes and is deleted', async () => {
  const { jobs } = ctx.api.data;
  const job = jobs.find(({ key }) => key === 'DO-48290')!;
  const page = await ctx.open(`#/jobs/${job._id}`);
  ctx.api.data.jobs = jobs.filter((one) => one !== job);
  await waitForTitle(page, 'This job has completed or was deleted.');
  expect(await page.locator('.banner p').count()).toBe(0);
});

it.each(['running', 'stats', '0', 'f'.repeat(24)])(
  'shows "not found" for an invalid or unknown job id: %s',
  async (id) => {
    await ctx.open(`#/jobs/${id}`, 'Job not found.');
  },
);

it('combines filters that are entered before the list has loaded', async () => {
  const page = await ctx.open('#/jobs?status=PENDING');
  const release = await holdRequests(page, '**/jobs?*target=*');
  const field = page.getByLabel('Filter the list');
  for (const text of ['http:invoices', 'DO-1']) {
    await field.fill(text);
    await field.press('Enter');
  }
  release();
  await waitForTitle(page, 'No waiting jobs in http:invoices with key DO-1.');
  expect(await page.evaluate<string>('document.activeElement.getAttribute("aria-label")')).toBe('Filter the list');
});

it('recognizes a target name that is typed before the targets have loaded', async () => {
  const page = await ctx.open('#/jobs');
  await holdRequests(page, '**/jobs/stats');
  const release = await holdRequests(page, '**/overview');
  await page.reload();
  await waitForTitle(page, '43 jobs are dead');
  const field = page.getByLabel('Filter the list');
  for (const text of ['kafka:orders', 'DO-48198']) {
    await field.fill(text);
    await field.press('Enter');
  }
  release();
  await waitForTitle(page, '1 job in kafka:orders with key DO-48198 is dead.');
  expect(await field.inputValue()).toBe('');
});

it('discards a pending filter if the user navigates away', async () => {
  const page = await ctx.open('#/jobs');
  await holdRequests(page, '**/jobs/stats');
  const release = await holdRequests(page, '**/overview');
  await page.reload();
  await waitForTitle(page, '43 jobs are dead');
  await page.getByLabel('Filter the list').fill('kafka:orders');
  await page.keyboard.press('Enter');
  await page.evaluate("location.hash = '#/audit'");
  await waitForTitle(page, /^The last change/);
  const response = page.waitForResponse('**/overview');
  release();
  await (await response).finished();
  await page.locator('.badge.dead').waitFor(); // the page has processed the overview response
  expect(new URL(page.url()).hash).toBe('#/audit');
});

describe('a removed filter that is still visible while the list loads', () => {
  // Use the keyboard, because the current view ignores clicks while the next view loads.
  const removeFilter = (page: Page, name: string): Promise<void> =>
    page.getByRole('link', { name: `${name} Remove this filter` }).press('Enter');

  it.each([
    ['#/jobs?status=PENDING&target=http%3Ainvoices&key=DO-1', 'http:invoices', '#/jobs?status=PENDING'],
    ['#/audit?actor=mara&about=DO-1', 'mara', '#/audit'],
  ])('stays removed when another filter is removed: %s', async (hash, first, rest) => {
    const page = await ctx.open(hash, 'DO-1');
    const release = await holdRequests(page, /sidelane\/(jobs|audit)\?/);
    await removeFilter(page, first);
    await page.locator('main.leaving').waitFor();
    await removeFilter(page, 'DO-1');
    expect(new URL(page.url()).hash).toBe(rest);
    release();
    await page.locator('.chip').first().waitFor({ state: 'detached' });
  });

  it('stays removed when the user adds a filter or switches tabs', async () => {
    const page = await ctx.open('#/jobs?status=PENDING&target=http%3Ainvoices');
    await holdRequests(page, '**/jobs?*');
    await removeFilter(page, 'http:invoices');
    await page.locator('main.leaving').waitFor();
    await page.getByLabel('Filter the list').fill('DO-48198');
    await page.keyboard.press('Enter');
    await page.waitForURL(/#\/jobs\?status=PENDING&key=DO-48198$/);
    await page.getByRole('link', { name: /^Dead/ }).press('Enter');
    await page.waitForURL(/#\/jobs\?status=DEAD&key=DO-48198$/);
  });
});

it('does not navigate on Enter if the search has no results', async () => {
  const page = await ctx.open('#/');
  await page.keyboard.press('/');
  await page.keyboard.type('nobody-knows-it');
  await page.keyboard.press('Enter');
  await page.locator('.found').getByText('No waiting, running or dead jobs').waitFor();
  await page.keyboard.press('Enter');
  expect(await dialog(page).count()).toBe(1);
  expect(new URL(page.url()).hash).toBe('#/');
});
