/** Playwright helpers that open the console, collect page errors, and check accessibility and layout. */
import axe from 'axe-core';
import type { Browser, BrowserContextOptions, Page } from 'playwright-core';

/** JavaScript errors, Content Security Policy violations and requests to other origins. */
const pageErrors: string[] = [];

/** Returns the collected errors and clears the list. */
export const takePageErrors = (): string[] => pageErrors.splice(0);

export async function visit(browser: Browser, url: string, options: BrowserContextOptions = {}): Promise<Page> {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 860 },
    reducedMotion: 'reduce',
    ...options,
  });
  context.setDefaultTimeout(60_000); // generous, because it only guards against hangs
  const page = await context.newPage();
  const origin = new URL(url).origin;
  page.on('pageerror', (error) => pageErrors.push(String(error)));
  page.on('console', (message) => {
    // Ignore the browser's log entries for failed requests: some tests cause those on purpose.
    if (message.type() === 'error' && !/Failed to load resource/.test(message.text())) pageErrors.push(message.text());
  });
  page.on('request', (request) => {
    if (!request.url().startsWith(origin) && !request.url().startsWith('blob:'))
      pageErrors.push(`unexpected request to ${request.url()}`);
  });
  await page.goto(url);
  return page;
}

/** Viewport of a small phone. */
const PHONE = { width: 360, height: 740 };

/** Returns accessibility violations (light and dark theme) and layout problems (desktop and phone). */
export async function findAccessibilityIssues(page: Page): Promise<string[]> {
  const screen = page.viewportSize()!;
  await page.evaluate(axe.source);
  const found = [await violations(page), await layoutProblems(page)];
  await page.emulateMedia({ colorScheme: 'dark' });
  found.push((await violations(page, ['color-contrast'])).map((text) => `dark: ${text}`));
  await page.emulateMedia({ colorScheme: 'light' });
  await page.setViewportSize(PHONE);
  found.push((await layoutProblems(page)).map((text) => `on a phone: ${text}`));
  await page.setViewportSize(screen);
  return found.flat();
}

async function violations(page: Page, rules?: readonly string[]): Promise<string[]> {
  const options = { resultTypes: ['violations'], ...(rules && { runOnly: { type: 'rule', values: rules } }) };
  // The script is a string because the tests are compiled without DOM types.
  return page.evaluate<string[]>(`axe.run(document, ${JSON.stringify(options)}).then(({ violations }) =>
    violations.flatMap(({ id, nodes }) => nodes.slice(0, 3).map(({ html }) => id + ': ' + html.slice(0, 200))))`);
}

/**
 * Finds two kinds of layout problem:
 * - an element that extends past the right edge of the screen or dialog and cannot be scrolled into view;
 * - text that wraps after a few letters because its column is too narrow.
 */
async function layoutProblems(page: Page): Promise<string[]> {
  return page.evaluate<string[]>(`(() => {
    const all = (selector, fault, isFault) => [...document.querySelectorAll(selector)]
      .filter(isFault)
      .map((element) => fault + ': ' + element.tagName + '.' + element.className + ': ' + element.textContent.slice(0, 40));
    const right = (element) => element.getBoundingClientRect().right;
    const edge = (element) => {
      const dialog = element.parentElement.closest('dialog');
      return dialog ? right(dialog) : document.documentElement.clientWidth;
    };
    return [
      ...all('body *', 'outside', (element) =>
        right(element) > edge(element) + 1 && !element.closest('.sr-only, pre, svg, .skip, .wide')),
      ...all(':is(main, dialog) :is(h1, h2, p, td, dd, li)', 'squeezed', ({ offsetWidth, offsetHeight }) =>
        offsetWidth > 1 && offsetWidth < 60 && offsetHeight > 90),
    ];
  })()`);
}

/** Delays matching requests until the returned function is called. */
export async function holdRequests(page: Page, path: string | RegExp): Promise<() => void> {
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => (release = resolve));
  await page.route(path, async (route) => {
    await held;
    await route.continue();
  });
  return release;
}

/** Waits until the view's headline matches `title`. */
export async function waitForHeadline(page: Page, title: RegExp | string): Promise<void> {
  await page.locator('main h1').filter({ hasText: title }).waitFor();
}
