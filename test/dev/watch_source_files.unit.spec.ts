/** Tests the file watcher that triggers restarts in `npm run dev`. */
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nextChange } from '../../scripts/dev/watch_source_files.js';

let root: string;
let file: string;

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'sidelane-watch-'));
  mkdirSync(join(root, 'inner'));
  file = join(root, 'inner', 'a.ts');
});
afterEach(() => rmSync(root, { recursive: true }));

it('detects every save by an editor that replaces the file', async () => {
  for (const text of ['1', '2', '3']) {
    const change = nextChange([root]);
    writeFileSync(`${file}~`, text);
    renameSync(`${file}~`, file);
    expect(await change).toBe(file);
  }
});

it('debounces a burst of writes and ignores non-source files', async () => {
  const change = nextChange([root]);
  writeFileSync(join(root, 'notes.txt'), '');
  writeFileSync(join(root, 'b.ts'), '');
  writeFileSync(file, '');
  expect(await change).toBe(file);
});
