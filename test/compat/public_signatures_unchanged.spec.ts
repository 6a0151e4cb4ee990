import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { build, run } from './support/create_app_with_release.js';

it('the public signatures match the API report (after an intended change, run `npm run compat:api`)', async () => {
  const current = await run(
    await build('current'),
    process.execPath,
    '--import',
    'tsx',
    'scripts/public_api_report.ts',
    '--print',
  );
  expect(current).toBe(readFileSync(new URL('api-report.md', import.meta.url), 'utf8'));
}, 180_000);
