/** Code in the documentation runs: a block that names its file stands in it, line by line. Files that it names exist. */
import { expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));
const BLOCK = /<!-- code of (\S+) -->\s+(?:<!-- prettier-ignore -->\s+)?```\w+\n(.*?)```/gs;
const PATH = /`([\w./-]+\.(?:ts|tsx|mjs)|(?:src|test|scripts)\/[\w./-]+)`/g;

const read = (path: string): string => readFileSync(join(CHECKOUT, path), 'utf8');

/** However it is formatted, and with the imports of a user. */
function essence(code: string): string {
  return code
    .replace(/'[./]+\/src\/(?:(\w+)\/)?index\.js'/g, (_, entry?: string) =>
      entry ? `'sidelane/${entry}'` : `'sidelane'`,
    )
    .replace(/\s+/g, '')
    .replace(/,(?=[)\]}])/g, '');
}

const files = ['src', 'test', 'scripts'].flatMap((folder) =>
  readdirSync(join(CHECKOUT, folder), { recursive: true, encoding: 'utf8' }).map((name) => `${folder}/${name}`),
);
const pages = ['README.md', 'CONTRIBUTING.md', ...readdirSync(join(CHECKOUT, 'docs')).map((name) => `docs/${name}`)];
const blocks = pages
  .filter((page) => page.endsWith('.md'))
  .flatMap((page) => [...read(page).matchAll(BLOCK)].map(([, file, code]) => ({ page, file, code })));

it.each(blocks)('$page shows $file as it is', ({ file, code }) =>
  expect(essence(read(file!))).toContain(essence(code!)),
);

it('names files that exist', () => {
  const missing = pages
    .filter((page) => page.endsWith('.md'))
    .flatMap((page) => [...read(page).matchAll(PATH)].map(([, path]) => ({ page, path: path! })))
    .filter(({ page, path }) => {
      // The reader's own file, whose code the page shows.
      const shown = blocks.some((block) => block.page === page && basename(block.file!) === basename(path));
      return !shown && !existsSync(join(CHECKOUT, path)) && !files.some((file) => file.endsWith(`/${path}`));
    });
  expect(missing).toEqual([]);
});
