/** Checks that every view renders and is accessible, in both themes and on a small phone. */
import { expect, it } from '@jest/globals';
import { setUpBrowserTests } from './support/browser_test_setup.js';
import { findAccessibilityIssues } from './support/page_helpers.js';

const ctx = setUpBrowserTests();
const idOf = (key: string): string => ctx.api.data.jobs.find((job) => job.key === key)!._id;

const VIEWS: [hash: () => string, title: RegExp][] = [
  [() => '#/', /^Four issues need attention\.$/],
  [() => '#/jobs', /^43 jobs are dead \(3 causes\)\.$/],
  [() => '#/jobs?together=no', /^43 jobs are dead\.$/],
  [() => '#/jobs?status=PENDING', /are waiting, mostly for paused targets\.$/],
  [() => '#/jobs?status=RUNNING', /^2 jobs are running\.$/],
  [() => '#/jobs?status=DONE', /completed jobs are retained\.$/],
  [() => `#/jobs/${idOf('DO-48213')}`, /^The invoice for DO-48213 failed\.$/],
  [() => `#/jobs/${idOf('R-549')}`, /^The reports:build job for R-549 is running\.$/],
  [() => '#/jobs/gone', /^Job not found\.$/],
  [() => '#/targets', /^2 of 7 targets are paused\.$/],
  [() => '#/targets/http%3Ainvoices', /^http:invoices has 41 dead jobs\.$/],
  [() => '#/schedules', /stock_report failed\.$/],
  [() => '#/schedules/stock_report', /^stock_report failed/],
  [() => '#/schedules/mails%3Asend%2Fcustomer%2017', /^mails:send\/customer 17 is enabled\.$/],
  [() => '#/audit', /^The last change was .*by jonas\.$/],
  [() => '#/nowhere', /^Page not found\.$/],
];

it('marks an unregistered target, also on a phone', async () => {
  Object.assign(
    ctx.api.data.targets.find(({ name }) => name === 'reports:build')!,
    { known: false },
  );
  const page = await ctx.open('#/targets', '2 of 7 targets are paused, 1 is not registered.');
  await page.setViewportSize({ width: 360, height: 740 });
  await page.locator('main tbody').getByText('Not registered on any live pod').waitFor();
  expect(await findAccessibilityIssues(page)).toEqual([]);
});

it.each(VIEWS)('renders view %# without accessibility or layout problems', async (hash, title) => {
  const page = await ctx.open(hash(), title);
  await expect(page.title()).resolves.toMatch(/ · production · Sidelane$/);
  expect(await findAccessibilityIssues(page)).toEqual([]);
});
