/**
 * The console on the sample application as `npm run dev` starts it: four pods, a hundred thousand jobs, trouble of every
 * kind. What is done on the page changes what the engine does, and the page says so. With `SCREENSHOTS=docs/console` this
 * run makes the pictures of docs/console.md.
 */
import { afterAll, afterEach, beforeAll, expect, it, jest } from '@jest/globals';
import mongoose from 'mongoose';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import type { Overview } from '../../src/admin/contract/index.js';
import { startNode, type Child } from '../support/child.js';
import { startBrowser } from './support/browser.js';
import { answers, barriers, faultsSoFar, visit } from './support/visit.js';

const DATABASE = `console_${randomUUID().slice(0, 8)}`;
const WAITING = 100_000;
/** Pods, rows and a browser start, also on a build server that is busy with other suites. */
const START_MS = 300_000;
/** A pod counts as live for so long after it was killed, and then the page has to hear of it. */
const SILENT_MS = 120_000;
jest.setTimeout(2 * SILENT_MS);

let sample: Child;
let browser: Browser;
let page: Page;
let home: string;

/** Of a target that cannot be reached: they wait, and cost nothing. */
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
  // Whoever saves a source meanwhile, such as another suite, restarts nothing here.
  const env = { DEV_DATABASE: DATABASE, DEV_PORTS: '0,0,0,0', DEV_SOURCES: '' };
  sample = startNode(['--import', 'tsx', 'scripts/dev/main.ts'], env);
  browser = await startBrowser();
  await sample.said('Ctrl-C ends');
  home = /Console +(\S+)/.exec(sample.output())![1]!;
  await insertWaiting();
}, START_MS);

afterAll(async () => {
  await browser?.close();
  await sample?.end('SIGINT');
  const connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName: DATABASE }).asPromise();
  await connection.dropDatabase();
  await connection.close();
}, START_MS);

afterEach(() => expect(faultsSoFar()).toEqual([]));

async function open(hash: string, title: RegExp | string): Promise<void> {
  await page?.context().close();
  page = await visit(browser, home + hash);
  await answers(page, title);
}

const DOCS = readFileSync('docs/console.md', 'utf8');

/** Looks at the whole page, and keeps a picture where one is wanted and docs/console.md shows it. */
async function look(name: string): Promise<void> {
  expect(await barriers(page)).toEqual([]);
  const folder = process.env['SCREENSHOTS'];
  if (folder && DOCS.includes(`${name}.png`)) await page.screenshot({ path: join(folder, `${name}.png`) });
}

const press = (name: string | RegExp): Promise<void> => page.getByRole('button', { name }).first().click();
const sayYes = async (name: string | RegExp): Promise<void> => {
  await page.locator('dialog').getByRole('button', { name }).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
};

it('says what needs somebody, and what the engine deals with', async () => {
  await open('#/', 'Three things need you.');
  await page.getByText('12 jobs are dead').waitFor();
  await page.getByText('1,000+ jobs wait.').first().waitFor();
  // What was done is written down once a minute.
  await page.locator('.tally', { hasText: '14 dead' }).waitFor({ timeout: 90_000 });
  await page.getByText(/\d jobs got through in the last hour/).waitFor();
  await look('overview');
});

it('tries five first, and tells that they died again', async () => {
  await open('#/jobs', '14 jobs are dead, for 3 reasons.');
  await look('jobs');
  await page.getByLabel(/^Select “422/).check();
  await press('Retry…');
  await page.getByText('Nothing can arrive twice').waitFor();
  await look('retry');
  await sayYes('Retry 5 jobs');
  await page.getByText('All 5 died again.').waitFor();
  await look('watch');
});

it('shows one job: what happened to it, and the others of its key', async () => {
  await open('#/jobs?status=DEAD&target=labels%3Aprint', /is dead/);
  await page.getByRole('link', { name: 'DO-1001' }).click();
  await answers(page, 'The labels:print job for DO-1001 failed.');
  await page.getByText('Everything of DO-1001').waitFor();
  await look('job');
});

it('says why jobs wait, however many they are', async () => {
  await open('#/jobs?status=PENDING', '10,000+ jobs wait, most of them for paused targets.');
  await look('waiting');
});

it('cancels what waits for a target, counted first, and nothing else', async () => {
  await open('#/jobs?status=PENDING&target=stock%3Aupdate', '10,000+ jobs of stock:update wait while it is paused.');
  await page.getByLabel('Select all').check();
  await press('Cancel…');
  await page.getByText('They never run').waitFor();
  await look('cancel');
  await sayYes('Keep them');
  await open('#/jobs?status=PENDING&target=carrier%3Abook', '4 jobs of carrier:book wait.');
  await page.getByLabel('Select all').check();
  await press('Cancel…');
  await page.getByLabel('Type 4 to go on').fill('4');
  await sayYes('Cancel 4 jobs');
  await page.getByText('Cancelled 4 jobs.').waitFor();
  await answers(page, 'No job of carrier:book waits.');
});

it('resumes a target, whose jobs then go out', async () => {
  await open('#/targets', '2 of 14 targets are paused.');
  await look('targets');
  await page
    .getByRole('row', { name: /^mails:send/ })
    .getByRole('button', { name: 'Resume…' })
    .click();
  await page.getByLabel('Reason').fill('the mail server has moved');
  await sayYes('Resume');
  await answers(page, '1 of 14 targets is paused.');
  await open('#/audit', /^The last change was at .*, by dev\.$/);
  await page.getByText('the mail server has moved').waitFor();
  await look('audit');
});

it('tells of schedules, and starts one', async () => {
  await open('#/schedules', /stock_check went well\.$/);
  await look('schedules');
  await page
    .getByRole('row', { name: /^daily_delivery_summary/ })
    .getByRole('button', { name: 'Run now…' })
    .click();
  await sayYes('Run it');
  await page.getByRole('row', { name: /^daily_delivery_summary.*(Well|Runs)/ }).waitFor();
});

it('runs a waiting job now, cancels another, and tells what became of them', async () => {
  await open('#/jobs?status=PENDING&target=reminders%3Asend', '2 jobs of reminders:send wait');
  await page.locator('main a.key').first().click();
  await press('Run now…');
  await sayYes('Run it now');
  await answers(page, /^It is gone|went through/);
  await open('#/jobs?status=PENDING&target=reminders%3Asend', '1 job of reminders:send waits');
  await page.locator('main a.key').first().click();
  await press('Cancel…');
  await sayYes('Cancel the job');
  await answers(page, 'It is gone');
  await open('#/jobs?status=PENDING&target=reminders%3Asend', 'No job of reminders:send waits.');
});

it('removes a dead job for good', async () => {
  await open('#/jobs?target=texts%3Asend', '1 job of texts:send is dead');
  await page.getByLabel(/^Select “/).check();
  await press('Remove…');
  await page.getByLabel('Type 1 to go on').fill('1');
  await look('remove');
  await sayYes('Remove the job');
  await page.getByText('Removed 1 job.').waitFor();
  await answers(page, 'No job of texts:send is dead.');
});

it('pauses a target, on its own page', async () => {
  await open('#/targets/labels%3Aprint', 'labels:print');
  await look('target');
  await press('Pause…');
  await page.getByLabel('Reason').fill('the printer is being cleaned');
  await sayYes('Pause');
  await page.getByText('the printer is being cleaned').waitFor();
});

it('switches a schedule on and off, and changes its time', async () => {
  await open('#/schedules/weekly_invoices', 'weekly_invoices is switched off.');
  await look('schedule');
  await press('Switch on…');
  await sayYes('Switch on');
  await answers(page, 'weekly_invoices has not run yet.');
  await press('Change its time…');
  await page.getByLabel('Cron line').fill('0 7 * * 2');
  await sayYes('Change the time');
  await page.getByText('changed by hand').waitFor();
  await press('Change its time…');
  await page.getByLabel('Cron line').fill('');
  await sayYes('Use its own time');
  await page.getByText('changed by hand').waitFor({ state: 'detached' });
  await press('Switch off…');
  await sayYes('Switch off');
  await answers(page, 'weekly_invoices is switched off.');
});

it('shows what runs and what is done, and lets a pod rest', async () => {
  await open('#/jobs?status=RUNNING', '1 job runs.');
  await look('running');
  await open('#/jobs?status=DONE', /finished jobs? (is|are) still kept/);
  await look('done');
  await open('#/', /need/);
  await press('Rest…');
  await sayYes('Let it rest');
  await page.getByText('takes no new work').waitFor();
  await press('Wake…');
  await sayYes('Wake it');
  await page.getByText('takes no new work').waitFor({ state: 'detached' });
  await page.keyboard.press('?');
  await look('help');
});

it('finds an order in every target', async () => {
  await open('#/', /need/);
  await page.keyboard.press('/');
  await page.keyboard.type('DO-1001');
  await page.locator('.found .story').waitFor();
  await look('find');
});

it('shows a pod that is killed while somebody watches', async () => {
  await open('#/', /need/);
  const answer = await fetch(new URL('../v1/sidelane/overview', home), {
    headers: { 'sec-fetch-site': 'same-origin' },
  });
  const { pods } = (await answer.json()) as Overview;
  expect(pods).toHaveLength(4);
  // Not the first one: it serves this page.
  const pid = Number(/pod 4 .*\(pid (\d+)\)/.exec(sample.output())![1]);
  process.kill(pid, 'SIGKILL');
  await page.locator('.pods .gone').getByText(`:${pid}`).waitFor({ timeout: SILENT_MS });
  await page.getByText('The others take over its work.').waitFor();
  await look('pod-lost');
});
