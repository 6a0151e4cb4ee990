/** Browser tests of the admin actions: each dialog's text, the request that it sends, and the result shown. */
import { describe, expect, it } from '@jest/globals';
import type { Page } from 'playwright-core';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { findAccessibilityIssues, holdRequests } from './support/page_helpers.js';

const ctx = setUpBrowserTests();

const dialog = (page: Page): ReturnType<Page['locator']> => page.locator('dialog[open]');
const press = (page: Page, name: string | RegExp): Promise<void> => page.getByRole('button', { name }).first().click();
const textOf = async (page: Page): Promise<string> => (await dialog(page).textContent())!.replaceAll('\u00a0', ' ');
const waitForTitle = (page: Page, title: string): Promise<void> =>
  page.locator('main h1').filter({ hasText: title }).waitFor();
const countOf = (count: number): object => ({ count, at_least: false });
const changes = (): typeof ctx.api.changes => ctx.api.changes;

describe('a group of dead jobs', () => {
  it('is retried with a filter and cutoff time: five jobs first, then the rest', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “422: tax number missing”/).check();
    expect(await page.locator('.selection').textContent()).toContain(
      '38 selected all with “422: tax number missing” in http:invoices',
    );
    // The jobs of a selected group cannot also be selected individually.
    expect(await page.getByLabel('Select DO-48290').isDisabled()).toBe(true);
    await press(page, 'Retry…');
    await dialog(page).getByText('A newer version was already sent for 1 of the newest 20 jobs').waitFor();
    expect(await textOf(page)).toMatch(
      /Retry 38 jobs\?.*failed before \d\d:\d\d:\d\d\. Jobs that fail later are not affected/,
    );
    expect(await textOf(page)).toContain('No risk of duplicates');
    expect(await findAccessibilityIssues(page)).toEqual([]);
    await dialog(page).getByLabel('Reason').fill('tax numbers are there');
    await dialog(page).getByRole('button', { name: 'Retry 5 jobs' }).click();

    await page.locator('.action-progress').getByText('All 5 succeeded.').waitFor();
    const [change] = changes();
    expect(change).toMatchObject({ path: 'jobs/bulk/retry', body: { limit: 5, reason: 'tax numbers are there' } });
    const { to, ...filter } = change!.body['filter'] as { to: string };
    expect(filter).toEqual({
      target: 'http:invoices',
      code: 'invoices',
      class: 'answered',
      error: '422: tax number missing',
    });
    expect(Date.parse(to)).toBeLessThanOrEqual(Date.now());
    expect(await page.locator('.selection').count()).toBe(0);

    await press(page, 'Retry the remaining 33…');
    expect(await textOf(page)).toContain('Retry the remaining 33?');
    await dialog(page).getByRole('button', { name: 'Retry 33 jobs' }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes()[1]!.body).toEqual({ filter: { ...filter, to } });
    await page.locator('.action-progress').getByText('All 33 succeeded.').waitFor();
  });

  it('is retried in batches until the user stops', async () => {
    ctx.api.batchSize = 10;
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “422/).check();
    await press(page, 'Retry…');
    await dialog(page).getByLabel('All 38').check();
    let release = (): void => undefined;
    const held = new Promise<void>((resolve) => (release = resolve));
    await page.route('**/jobs/bulk/retry', async (route) => {
      if (changes().length > 0) await held;
      await route.continue();
    });
    // Delay the request for the retry's outcome, because its response would replace the text that this test waits for.
    await holdRequests(page, '**/audit/*/outcome');
    await dialog(page).getByRole('button', { name: 'Retry 38 jobs' }).click();
    await dialog(page).getByText('Retried 10…').waitFor();
    await dialog(page).getByRole('button', { name: 'Stop' }).click();
    release();
    await page.locator('.action-progress').getByText('Retried 20 jobs.').waitFor();
    expect(changes()).toHaveLength(2);
  });

  it('starts one second after the previous group in a throttled retry', async () => {
    const { jobs } = ctx.api.data;
    const many = jobs.find(({ target, death }) => target === 'http:invoices' && death?.class === 'answered')!;
    for (let i = 0; i < 1_000; i++) jobs.push({ ...many, _id: `${i}`.padStart(24, 'f') });
    const page = await ctx.open('#/jobs');
    for (const name of [/^Select “422/, /^Select “in flight/]) await page.getByLabel(name).check();
    await press(page, 'Retry…');
    await dialog(page).getByLabel('All 1,040').check();
    await dialog(page).getByLabel('The receiver does not have them').check();
    await dialog(page).getByRole('button', { name: 'Retry 1,040 jobs' }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    const [first, second] = changes().map(({ body }) => body);
    expect(first).toMatchObject({ rate_per_s: 50 });
    expect(first).not.toHaveProperty('start_at');
    expect(second).toMatchObject({ rate_per_s: 50, start_at: '2026-03-12T03:14:21.000Z' });
  });

  it('reports jobs that have missed their deadline or would miss it at the retry rate', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “422/).check();
    await press(page, 'Retry…');
    await dialog(page).getByLabel('All 38').check();
    const [late, slow] = [countOf(2), countOf(6)];
    const response = { changed: 30, remaining: 0, remaining_at_least: false, too_late: late, too_slow: slow };
    ctx.api.overrides.set(/^POST jobs.bulk.retry/, { ...response, action_id: 'a1', dry_run: false });
    await dialog(page).getByRole('button', { name: 'Retry 38 jobs' }).click();
    const excludedText =
      '2 past the start deadline: skip them · 6 excluded: would miss the start deadline at this rate';
    await page.locator('.action-progress').getByText(excludedText).waitFor();
  });

  it("warns about a newer version that the job list's scan would not reach", async () => {
    const page = await ctx.open('#/jobs');
    await page.route('**/jobs?key=*', (route) => route.fulfill({ json: { data: [], total: 0, total_at_least: true } }));
    await page.getByLabel('Select DO-48288').check();
    await press(page, 'Retry…');
    await dialog(page).getByText('A newer version was already sent for 1 job').waitFor();
  });

  it('warns about possible newer versions if the search result is truncated', async () => {
    const page = await ctx.open('#/jobs');
    await page.route('**/search*', (route) => route.fulfill({ json: { data: [], more: true } }));
    await page.getByLabel('Select DO-48290').check();
    await press(page, 'Retry…');
    await dialog(page).getByText('A newer version of the same key may have been sent.').waitFor();
  });

  it('requires an acknowledgement if the jobs may have been delivered', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “job timed out after/).check();
    await press(page, 'Retry…');
    expect(await textOf(page)).toContain('These jobs may already have been delivered');
    expect(await findAccessibilityIssues(page)).toEqual([]);
    await dialog(page).getByRole('button', { name: 'Retry 3 jobs' }).click();
    expect(changes()).toEqual([]);
    await dialog(page).getByLabel('The receiver does not have them').check();
    await dialog(page).getByRole('button', { name: 'Retry 3 jobs' }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes()).toHaveLength(1);
  });

  it('is skipped only after the user types the job count', async () => {
    const page = await ctx.open('#/jobs');
    await page.getByLabel(/^Select “in flight/).check();
    await press(page, 'Skip…');
    expect(await findAccessibilityIssues(page)).toEqual([]);
    const confirm = dialog(page).getByRole('button', { name: 'Skip 2 jobs' });
    expect(await confirm.isDisabled()).toBe(true);
    const saved = page.waitForEvent('download');
    await dialog(page).getByText('Download the jobs as JSON first').click();
    expect((await saved).suggestedFilename()).toBe('removed-jobs.json');
    await dialog(page).getByLabel('Type 2 to confirm').fill('2');
    await confirm.click();
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes()).toMatchObject([{ path: 'jobs/bulk/skip', body: { filter: { target: 'kafka:orders' } } }]);
    await page.locator('main h1').filter({ hasText: '41 jobs are dead (2 causes).' }).waitFor();
  });
});

describe('cancelling waiting jobs', () => {
  const waiting = '#/jobs?status=PENDING&target=http%3Ainvoices';

  it('counts the jobs first, uses a cutoff time and excludes jobs in flight', async () => {
    const page = await ctx.open(waiting);
    await page.getByLabel('Select all 2').check();
    expect(await page.locator('.selection').textContent()).toContain('2 selected all jobs in http:invoices');
    expect(await page.getByLabel('Select DO-48361').first().isDisabled()).toBe(true);
    const [sent] = ctx.api.data.jobs.filter(({ key, status }) => key === 'DO-48361' && status === 'PENDING');
    ctx.api.sending.add(sent!._id);
    await press(page, 'Cancel…');
    await dialog(page).getByText('The jobs will be deleted permanently and will not run.').waitFor();
    expect(await textOf(page)).toMatch(/that were waiting at \d\d:\d\d:\d\d\. Jobs enqueued later are not affected/);
    expect(await findAccessibilityIssues(page)).toEqual([]);
    const confirm = dialog(page).getByRole('button', { name: 'Cancel 2 jobs' });
    expect(await confirm.isDisabled()).toBe(true);
    await dialog(page).getByLabel('Type 2 to confirm').fill('2');
    await dialog(page).getByLabel('Reason').fill('a loop');
    await confirm.click();

    await page.locator('.action-progress').getByText('1 was in flight and not cancelled').waitFor();
    const [counted, cancelled] = changes();
    const { to, ...filter } = cancelled!.body['filter'] as { to: string };
    expect(filter).toEqual({ target: 'http:invoices' });
    expect(Date.parse(to)).toBeLessThanOrEqual(Date.now());
    expect(counted).toMatchObject({ path: 'jobs/bulk/cancel', body: { filter: { ...filter, to }, dry_run: true } });
    expect(cancelled!.body).toEqual({ filter: { ...filter, to }, reason: 'a loop' });

    ctx.api.data.jobs = ctx.api.data.jobs.filter((job) => job !== sent); // the in-flight job succeeds
    await page.locator('.action-progress').getByText('now finished').waitFor();
    await waitForTitle(page, 'No waiting jobs in http:invoices.');
  });

  it('requires a new confirmation if the count changes after the user typed it', async () => {
    const page = await ctx.open(waiting);
    await page.getByLabel('Select all 2').check();
    let count = (): void => undefined;
    const counted = new Promise<void>((resolve) => (count = resolve));
    await page.route('**/jobs/bulk/cancel', async (route) => {
      await counted;
      await route.continue();
    });
    await press(page, 'Cancel…');
    await dialog(page).getByLabel('Type 2 to confirm').fill('2');
    const { jobs } = ctx.api.data;
    const [one] = jobs.filter(({ target, status }) => target === 'http:invoices' && status === 'PENDING');
    for (let no = 0; no < 398; no++) jobs.push({ ...one!, _id: `${no}`.padStart(24, 'f') });
    count();
    const confirm = dialog(page).getByRole('button', { name: 'Cancel 400 jobs' });
    await confirm.waitFor();
    expect(await confirm.isDisabled()).toBe(true);
    await dialog(page).getByLabel('Type 400 to confirm').press('Enter');
    await dialog(page).getByLabel('Type 400 to confirm').fill('400');
    expect(await confirm.isDisabled()).toBe(false);
    expect(changes()).toHaveLength(1);
  });

  it('is disabled if counting fails', async () => {
    const page = await ctx.open(waiting);
    await page.getByLabel('Select all 2').check();
    ctx.api.overrides.set(/bulk\/cancel$/, { status: 500, code: 'internal_error', message: ['the request failed'] });
    await press(page, 'Cancel…');
    await dialog(page).getByText('Failed to count the jobs: the request failed.').waitFor();
    await dialog(page).getByLabel('Type 2 to confirm').fill('2');
    expect(await dialog(page).getByRole('button', { name: 'Cancel 2 jobs' }).isDisabled()).toBe(true);
  });

  it('follows the cursor while it makes progress, then reports the remaining jobs', async () => {
    const page = await ctx.open(waiting);
    await page.getByLabel('Select all 2').check();
    await press(page, 'Cancel…');
    await dialog(page).getByLabel('Type 2 to confirm').fill('2');
    const response = { changed: 0, remaining: 0, remaining_at_least: true, in_flight: 0, dry_run: false };
    const responses = [
      { ...response, next_cursor: 'a' },
      { ...response, next_cursor: 'b' },
      { ...response, changed: 1, remaining: 1, remaining_at_least: false, next_cursor: 'b' },
      { ...response, remaining: 1, remaining_at_least: false, next_cursor: 'b' },
    ];
    const cursors: unknown[] = [];
    await page.route('**/jobs/bulk/cancel', (route) => {
      cursors.push((route.request().postDataJSON() as { cursor?: string }).cursor);
      return route.fulfill({ json: responses[cursors.length - 1] });
    });
    await dialog(page).getByRole('button', { name: 'Cancel 2 jobs' }).click();
    await page.locator('.action-progress').getByText('Cancelled 1 job. 1 other still waiting').waitFor();
    expect(cursors).toEqual([undefined, 'a', 'b', 'b']);
  });

  it('uses job ids without a target filter, and is disabled if no job is still waiting', async () => {
    const page = await ctx.open('#/jobs?status=PENDING');
    expect(await page.getByLabel('Select all').count()).toBe(0);
    await page.getByLabel('Select P-1093').check();
    const job = ctx.api.data.jobs.find(({ key }) => key === 'P-1093')!;
    ctx.api.data.jobs = ctx.api.data.jobs.filter((each) => each !== job);
    await press(page, 'Cancel…');
    await dialog(page).getByText('None of these jobs is still waiting.').waitFor();
    await dialog(page).getByLabel('Type 0 to confirm').fill('0');
    expect(await dialog(page).getByRole('button', { name: 'Cancel 0 jobs' }).isDisabled()).toBe(true);
    expect(changes()).toEqual([
      { method: 'POST', path: 'jobs/bulk/cancel', body: { filter: { ids: [job._id] }, dry_run: true } },
    ]);
  });
});

describe('a single action', () => {
  const idOf = (key: string): string => ctx.api.data.jobs.find((job) => job.key === key)!._id;
  const cases: [
    name: string,
    hash: () => string,
    button: string,
    confirm: string,
    method: string,
    path: () => string,
    body: object,
  ][] = [
    [
      'retries a job',
      () => `#/jobs/${idOf('DO-48213')}`,
      'Retry…',
      'Retry job',
      'POST',
      () => `jobs/${idOf('DO-48213')}/retry`,
      { closed_at: expect.any(String) },
    ],
    [
      'runs a waiting job now',
      () => `#/jobs/${idOf('C-20114')}`,
      'Run now…',
      'Run now',
      'POST',
      () => `jobs/${idOf('C-20114')}/run_now`,
      {},
    ],
    [
      'cancels a running job',
      () => '#/jobs?status=RUNNING',
      'Cancel…',
      'Cancel job',
      'POST',
      () => `jobs/${idOf('R-549')}/cancel`,
      {},
    ],
    [
      'cancels the first job of a key',
      () => '#/targets',
      'Cancel first job…',
      'Cancel job',
      'POST',
      () => `jobs/${idOf('DO-48361')}/cancel`,
      {},
    ],
    [
      'resumes a target',
      () => '#/',
      'Resume…',
      'Resume',
      'POST',
      () => 'targets/kafka:stock-levels/resume',
      { since: expect.any(String) },
    ],
    ['pauses a target', () => '#/targets', 'Pause…', 'Pause', 'POST', () => 'targets/http:invoices/pause', {}],
    [
      'runs a schedule now',
      () => '#/schedules',
      'Run now…',
      'Run now',
      'POST',
      () => 'schedules/stock_report/run_now',
      {},
    ],
    [
      'enables a schedule',
      () => '#/schedules',
      'Enable…',
      'Enable',
      'POST',
      () => 'schedules/legacy_export/enable',
      {},
    ],
    [
      'disables a schedule',
      () => '#/schedules/price_sync',
      'Disable…',
      'Disable',
      'POST',
      () => 'schedules/price_sync/disable',
      {},
    ],
    ['drains a pod', () => '#/', 'Drain…', 'Drain', 'POST', () => 'pods/jobs-2kq8d:1:a/quiet', { quiet: true }],
  ];

  it.each(cases)('%s', async (_, hash, button, confirm, method, path, body) => {
    const expectedPath = path();
    const page = await ctx.open(hash());
    await press(page, button);
    expect(await findAccessibilityIssues(page)).toEqual([]);
    await dialog(page)
      .getByLabel(/^Reason/)
      .fill('why not');
    await dialog(page).getByRole('button', { name: confirm, exact: true }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes()).toEqual([{ method, path: expectedPath, body: { ...body, reason: 'why not' } }]);
  });

  it('previews, sets and clears a cron override', async () => {
    const page = await ctx.open('#/schedules/reminder_mails');
    await press(page, 'Override cron…');
    const cronField = dialog(page).getByLabel('Cron expression');
    await cronField.fill('0 10 * * *');
    await dialog(page).getByText('every day at 10:00').waitFor();
    expect(await findAccessibilityIssues(page)).toEqual([]);
    await dialog(page).getByRole('button', { name: 'Override' }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    await press(page, 'Override cron…');
    await cronField.fill('');
    await dialog(page).getByRole('button', { name: 'Clear override' }).click();
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes().map((change) => [change.method, change.body])).toEqual([
      ['PUT', { cron_override: '0 10 * * *' }],
      ['DELETE', {}],
    ]);
  });

  it('is not sent if a required reason is missing', async () => {
    const page = await ctx.open('#/targets');
    await press(page, 'Pause…');
    await dialog(page).getByRole('button', { name: 'Pause', exact: true }).click();
    expect(await dialog(page).count()).toBe(1);
    await page.keyboard.press('Escape');
    await dialog(page).waitFor({ state: 'hidden' });
    expect(changes()).toEqual([]);
  });

  it.each([
    [
      { status: 409, code: 'invalid_status', message: ['it waits already'] },
      'The state has changed. Nothing was changed: it waits already.',
    ],
    [
      { status: 409, code: 'behind_key', message: ['another job comes first'] },
      'The job is blocked. An older job with the same key must run first. Run that job instead.',
    ],
    [
      { status: 503, code: 'commit_unknown', message: ['no answer'] },
      'The action may have been applied. No confirmation was received.',
    ],
    [undefined, 'The action may have been applied. No confirmation was received.'],
  ])('shows the error %j and does not offer to repeat the request', async (response, text) => {
    const page = await ctx.open(`#/jobs/${idOf('DO-48213')}`);
    ctx.api.overrides.set(/^POST/, response);
    await press(page, 'Retry…');
    await dialog(page).getByRole('button', { name: 'Retry job' }).click();
    await dialog(page).getByRole('alert').waitFor();
    expect(await dialog(page).getByRole('alert').textContent()).toContain(text);
    expect(await dialog(page).getByRole('button').allTextContents()).toEqual(['Close']);
  });
});

it('hides all actions from the view role and shows a read-only notice', async () => {
  ctx.api.role = 'view';
  const page = await ctx.open('#/jobs');
  await page.getByText('Signed in as ada with read-only access.').waitFor();
  expect(await page.locator('main input[type=checkbox]:not([role])').count()).toBe(0);
  await page.goto(`${ctx.api.url}#/targets`);
  await page.locator('main h1').filter({ hasText: 'paused' }).waitFor();
  expect(await page.locator('main button').count()).toBe(0);
});

it('lets the operate role retry single jobs, but not skip or cancel jobs', async () => {
  ctx.api.role = 'operate';
  const page = await ctx.open('#/jobs');
  expect(await page.getByLabel(/^Select “/).count()).toBe(0);
  await page.getByLabel('Select DO-48290').check();
  await page.getByLabel('Select DO-48288').check();
  expect(await page.getByRole('button', { name: 'Skip…' }).count()).toBe(0);
  await page.goto(`${ctx.api.url}#/jobs?status=PENDING&target=http%3Ainvoices`);
  await waitForTitle(page, 'jobs in http:invoices are waiting');
  expect(await page.locator('main input[type=checkbox]').count()).toBe(0);
  await page.goBack();
  await page.getByLabel('Select DO-48290').check();
  await page.getByLabel('Select DO-48288').check();
  await press(page, 'Retry…');
  await dialog(page).getByRole('button', { name: 'Retry 2 jobs' }).click();
  await page.locator('.action-progress').getByText('All 2 succeeded.').waitFor();
  expect(changes().map(({ path }) => path.split('/').at(-1))).toEqual(['retry', 'retry']);
});
