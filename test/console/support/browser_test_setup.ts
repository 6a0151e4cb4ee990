/** Starts one browser per test file and a new fake API per test. Any error on the page fails the test. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest } from '@jest/globals';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';
import { startBrowser } from './start_browser.js';
import { ensureConsoleBuilt } from './build_console.js';
import { FakeApi } from './fake_api.js';
import { waitForHeadline, takePageErrors, visit } from './page_helpers.js';

export interface BrowserTestContext {
  api: FakeApi;
  browser: Browser;
  /** Opens a view and waits for its headline. */
  open(hash: string, title?: RegExp | string, options?: BrowserContextOptions): Promise<Page>;
}

export function setUpBrowserTests(): BrowserTestContext {
  jest.setTimeout(120_000);
  const ctx = {
    async open(hash, title = /./, options) {
      const page = await visit(ctx.browser, ctx.api.url + hash, options);
      await waitForHeadline(page, title);
      return page;
    },
  } as BrowserTestContext;
  beforeAll(async () => {
    await ensureConsoleBuilt();
    ctx.browser = await startBrowser();
  }, 300_000);
  beforeEach(async () => {
    ctx.api = await FakeApi.start();
  });
  afterEach(async () => {
    await Promise.all(ctx.browser.contexts().map((context) => context.close()));
    await ctx.api.close();
    expect(takePageErrors()).toEqual([]);
  });
  afterAll(async () => ctx.browser?.close());
  return ctx;
}
