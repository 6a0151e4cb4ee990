/**
 * Checks that the built package still has every export, option, default, route, response field, event, metric and CLI
 * flag of earlier releases. Additions are allowed. Set `RECORD_SURFACE=<name>` to save this list for a new release.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createApp, removeApps, run } from './support/create_app_with_release.js';

interface Surface {
  facts: Record<string, string[]>;
  /** The required parameters, by route. */
  demands: Record<string, string[]>;
}

const FIXTURES = new URL('fixtures/', import.meta.url);
let app: string;
let current: Surface;

beforeAll(async () => {
  app = await createApp('current', 'programs');
  const json = await run(app, process.execPath, 'public_api/main.mjs');
  current = JSON.parse(json) as Surface;
  const name = process.env['RECORD_SURFACE'];
  if (name) writeFileSync(new URL(`surface-${name}.json`, FIXTURES), json, { flag: 'wx' });
}, 180_000);
afterAll(removeApps);

describe.each(readdirSync(FIXTURES).filter((name) => name.startsWith('surface-')))('%s', (name) => {
  const released = JSON.parse(readFileSync(new URL(name, FIXTURES), 'utf8')) as Surface;

  it.each(Object.entries(released.facts))('still has all %s', (group, facts) => {
    expect(facts.filter((fact) => !current.facts[group]?.includes(fact))).toEqual([]);
  });

  if (Object.keys(released.demands).length === 0) return;
  it('has no newly required parameter', () => {
    const added = Object.entries(released.demands).flatMap(([route, before]) =>
      (current.demands[route] ?? []).filter((each) => !before.includes(each)).map((each) => `${route} ${each}`),
    );
    expect(added).toEqual([]);
  });
});

it('the root entry point loads no optional peer dependency, and exports the same classes as the other entry points', async () => {
  expect(JSON.parse(await run(app, process.execPath, 'import_package_root.mjs'))).toEqual({
    loadedPeers: [],
    differentExports: [],
  });
});
