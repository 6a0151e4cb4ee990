import { chromium, type Browser } from 'playwright-core';
import { findBrowser } from '../../../scripts/local_servers/find_browser.js';

export async function startBrowser(): Promise<Browser> {
  return chromium.launch({ executablePath: await findBrowser(() => undefined), timeout: 120_000 });
}
