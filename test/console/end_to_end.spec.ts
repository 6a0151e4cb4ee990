/**
 * End-to-end tests of the console against the sample application (`npm run dev`), with four pods, 100,000 jobs and
 * various failures. Set `SCREENSHOTS=docs/console` to regenerate the screenshots in docs/console.md.
 */
import { afterAll, afterEach, beforeAll, expect, it, jest } from '@jest/globals';
import mongoose from 'mongoose';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import type { Overview } from '../../src/admin/contract/index.js';
import { startNode, type Child } from '../support/start_child_process.js';
import { startBrowser } from './support/start_browser.js';
import { waitForHeadline, findAccessibilityIssues, takePageErrors, visit } from './support/page_helpers.js';

const DATABASE = `console_${randomUUID().slice(0, 8)}`;
const WAITING = 100_000;
/** Timeout for starting the pods and the browser and inserting the jobs. Allows for a busy CI server. */
const START_MS = 300_000;
/** How long to wait until a killed pod's heartbeat has expired and the page shows the pod as lost. */
const POD_LOST_MS = 120_000;
jest.setTimeout(2 * POD_LOST_MS);

let sample: Child;
let browser: Browser;
let page: Page;
let consoleUrl: string;

/** Inserts a large backlog for an unreachable target, so the jobs stay waiting and cause no load. */
async function insertWaiting(): Promise<void> {
  const connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName: DATABASE }).asPromise();
  const now = new Date();
  const job = (i: number): object => ({
    code: 'stock:update',
    target: 'stock:update',
    lane: 'fast',
    key: `SKU-${i}`,
    order_key: `SKU-${i}`,
    partition: i % 64,
    version: 1,
    payload: { sku: `SKU-${i}` },
    dedupe_key: `stock:update:SKU-${i}`,
    status: 'PENDING',
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: now,
    next_run_at: now,
    bytes: 100,
    created_at: now,
    updated_at: now,
  });
  for (let i = 0; i < WAITING; i += 10_000) {
    await connection.collection('jobs').insertMany(Array.from({ length: 10_000 }, (_, n) => job(i + n)));
  }
  await connection.close();
}

beforeAll(async () => {
  // An empty DEV_SOURCES disables file watching, so that a changed source file does not restart the pods.
  const env = { DEV_DATABASE: DATABASE, DEV_PORTS: '0,0,0,0', DEV_SOURCES: '' };
  sample = startNode(['--import', 'tsx', 'scripts/dev/main.ts'], env);
  browser = await startBrowser();
  await sample.waitForOutput('Ctrl-C stops');
  consoleUrl = /Console +(\S+)/.exec(sample.output())![1]!;
  await insertWaiting();
}, START_MS);

afterAll(async () => {
  await browser?.close();
  await sample?.end('SIGINT');
  const connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName: DATABASE }).asPromise();
  await connection.dropDatabase();
  await connection.close();
}, START_MS);

afterEach(() => expect(takePageErrors()).toEqual([]));

async function open(hash: string, title: RegExp | string): Promise<void> {
  await page?.context().close();
  page = await visit(browser, consoleUrl + hash);
  await waitForHeadline(page, title);
}

const DOCS = readFileSync('docs/console.md', 'utf8');

/**
 * Checks accessibility and layout. Also saves a screenshot, if the environment variable SCREENSHOTS is set and
 * docs/console.md uses that image.
 */
async function checkAndCapture(name: string): Promise<void> {
  expect(await findAccessibilityIssues(page)).toEqual([]);
  const folder = process.env['SCREENSHOTS'];
  if (folder && DOCS.includes(`${name}.png`)) await page.screenshot({ path: join(folder, `${name}.png`) });
}

const press = (name: string | RegExp): Promise<void> => page.getByRole('button', { name }).first().click();
const clickInDialog = async (name: string | RegExp): Promise<void> => {
  await page.locator('dialog').getByRole('button', { name }).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
};

it('shows the current issues and run counts on the overview', async () => {
  await open('#/', 'Three issues need attention.');
  await page.getByText('12 jobs are dead').waitFor();
  await page.getByText('1,000+ jobs are waiting.').first().waitFor();
  // Pods write their run statistics only once a minute.
  await page.locator('.tally', { hasText: '14 dead' }).waitFor({ timeout: 90_000 });
  await page.getByText(/\d jobs succeeded in the last hour/).waitFor();
  await checkAndCapture('overview');
});

it('retries five jobs first and reports that they failed again', async () => {
  await open('#/jobs', '14 jobs are dead (3 causes).');
  await checkAndCapture('jobs');
  await page.getByLabel(/^Select “422/).check();
  await press('Retry…');
  await page.getByText('No risk of duplicates').waitFor();
  await checkAndCapture('retry');
  await clickInDialog('Retry 5 jobs');
  await page.getByText('All 5 failed again.').waitFor();
  await checkAndCapture('watch');
});

it('shows a job and the other jobs with the same key', async () => {
  await open('#/jobs?status=DEAD&target=labels%3Aprint', /is dead/);
  await page.getByRole('link', { name: 'DO-1001' }).click();
  await waitForHeadline(page, 'The labels:print job for DO-1001 failed.');
  await page.getByText('Jobs with key DO-1001').waitFor();
  await checkAndCapture('job');
});

it('shows wait reasons for a large backlog', async () => {
  await open('#/jobs?status=PENDING', '10,000+ jobs are waiting, mostly for paused targets.');
  await checkAndCapture('waiting');
});

it('counts and cancels the waiting jobs of one target', async () => {
  await open(
    '#/jobs?status=PENDING&target=stock%3Aupdate',
    '10,000+ jobs in stock:update are waiting because the target is paused.',
  );
  await page.getByLabel('Select all').check();
  await press('Cancel…');
  await page.getByText('The jobs will be deleted permanently').waitFor();
  await checkAndCapture('cancel');
  await clickInDialog('Keep jobs');
  await open('#/jobs?status=PENDING&target=carrier%3Abook', '4 jobs in carrier:book are waiting.');
  await page.getByLabel('Select all').check();
  await press('Cancel…');
  await page.getByLabel('Type 4 to confirm').fill('4');
  await clickInDialog('Cancel 4 jobs');
  await page.getByText('Cancelled 4 jobs.').waitFor();
  await waitForHeadline(page, 'No waiting jobs in carrier:book.');
});

it('resumes a target and records the action in the audit log', async () => {
  await open('#/targets', '2 of 14 targets are paused.');
  await checkAndCapture('targets');
  await page
    .getByRole('row', { name: /^mails:send/ })
    .getByRole('button', { name: 'Resume…' })
    .click();
  await page.getByLabel('Reason').fill('mail server maintenance finished');
  await clickInDialog('Resume');
  await waitForHeadline(page, '1 of 14 targets is paused.');
  await open('#/audit', /^The last change was at .*, by dev\.$/);
  await page.getByText('mail server maintenance finished').waitFor();
  await checkAndCapture('audit');
});

it('lists schedules and runs one now', async () => {
  await open('#/schedules', /stock_check succeeded\.$/);
  await checkAndCapture('schedules');
  await page
    .getByRole('row', { name: /^daily_delivery_summary/ })
    .getByRole('button', { name: 'Run now…' })
    .click();
  await clickInDialog('Run now');
  await page.getByRole('row', { name: /^daily_delivery_summary.*(Succeeded|Running)/ }).waitFor();
});

it('runs a waiting job now and cancels another', async () => {
  await open('#/jobs?status=PENDING&target=reminders%3Asend', '2 jobs in reminders:send are waiting');
  await page.locator('main a.key').first().click();
  await press('Run now…');
  await clickInDialog('Run now');
  await waitForHeadline(page, /^This job has completed or was deleted/);
  await open('#/jobs?status=PENDING&target=reminders%3Asend', '1 job in reminders:send is waiting');
  await page.locator('main a.key').first().click();
  await press('Cancel…');
  await clickInDialog('Cancel job');
  await waitForHeadline(page, 'This job has completed or was deleted.');
  await open('#/jobs?status=PENDING&target=reminders%3Asend', 'No waiting jobs in reminders:send.');
});

it('skips a dead job', async () => {
  await open('#/jobs?target=texts%3Asend', '1 job in texts:send is dead');
  await page.getByLabel(/^Select “/).check();
  await press('Skip…');
  await page.getByLabel('Type 1 to confirm').fill('1');
  await checkAndCapture('remove');
  await clickInDialog('Skip job');
  await page.getByText('Skipped 1 job.').waitFor();
  await waitForHeadline(page, 'No dead jobs in texts:send.');
});

it('pauses a target from its detail page', async () => {
  await open('#/targets/labels%3Aprint', 'labels:print');
  await checkAndCapture('target');
  await press('Pause…');
  await page.getByLabel('Reason').fill('the printer is being cleaned');
  await clickInDialog('Pause');
  await page.getByText('the printer is being cleaned').waitFor();
});

it('enables, overrides and disables a schedule', async () => {
  await open('#/schedules/weekly_invoices', 'weekly_invoices is disabled.');
  await checkAndCapture('schedule');
  await press('Enable…');
  await clickInDialog('Enable');
  await waitForHeadline(page, 'weekly_invoices has not run yet.');
  await press('Override cron…');
  await page.locator('dialog').getByLabel('Cron expression').fill('0 7 * * 2');
  await clickInDialog('Override');
  await page.getByText('(overridden)').waitFor();
  await press('Override cron…');
  await page.locator('dialog').getByLabel('Cron expression').fill('');
  await clickInDialog('Clear override');
  await page.getByText('(overridden)').waitFor({ state: 'detached' });
  await press('Disable…');
  await clickInDialog('Disable');
  await waitForHeadline(page, 'weekly_invoices is disabled.');
});

it('lists running and completed jobs, and drains a pod', async () => {
  await open('#/jobs?status=RUNNING', '1 job is running.');
  await checkAndCapture('running');
  await open('#/jobs?status=DONE', /completed jobs? (is|are) retained/);
  await checkAndCapture('done');
  await open('#/', /need/);
  await press('Drain…');
  await clickInDialog('Drain');
  await page.getByText('draining').waitFor();
  await press('Undrain…');
  await clickInDialog('Undrain');
  await page.getByText('draining').waitFor({ state: 'detached' });
  await page.keyboard.press('?');
  await checkAndCapture('help');
});

it('finds the jobs of a key across targets', async () => {
  await open('#/', /need/);
  await page.keyboard.press('/');
  await page.keyboard.type('DO-1001');
  await page.locator('.found .key-history').waitFor();
  await checkAndCapture('find');
});

it('shows a killed pod as lost without a reload', async () => {
  await open('#/', /need/);
  const response = await fetch(new URL('../v1/sidelane/overview', consoleUrl), {
    headers: { 'sec-fetch-site': 'same-origin' },
  });
  const { pods } = (await response.json()) as Overview;
  expect(pods).toHaveLength(4);
  // Do not kill pod 1, because it serves the console.
  const pid = Number(/pod 4 .*\(pid (\d+)\)/.exec(sample.output())![1]);
  process.kill(pid, 'SIGKILL');
  await page.locator('.pods .gone').getByText(`:${pid}`).waitFor({ timeout: POD_LOST_MS });
  await page.getByText('Other pods take over its work.').waitFor();
  await checkAndCapture('pod-lost');
});
