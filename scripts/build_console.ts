// Bundles the web console into dist/console/app if its sources have changed. Asset names include a content hash, so
// browsers can cache them indefinitely. `npm run build`, `npm run dev` and the tests run this script.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Plugin } from 'vite';
import { runbookHtml } from './runbook_html.js';
import { withLock } from './local_servers/file_lock.js';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));
const SOURCES = join(CHECKOUT, 'src/console/app');
const RUNBOOK = join(CHECKOUT, 'docs/operations.md');
const FOLDER = join(CHECKOUT, 'dist/console');
const PAGE = join(FOLDER, 'app');

const changedAt = (file: string): number => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;

function isOutdated(): boolean {
  const built = changedAt(join(PAGE, 'index.html'));
  const sources = readdirSync(SOURCES, { recursive: true, encoding: 'utf8' }).map((name) => join(SOURCES, name));
  return [fileURLToPath(import.meta.url), RUNBOOK, ...sources].some((file) => changedAt(file) >= built);
}

const runbook: Plugin = {
  name: 'runbook',
  transformIndexHtml: (html) =>
    html.replace('<!-- docs/operations.md -->', () => runbookHtml(readFileSync(RUNBOOK, 'utf8'))),
};

/** Adds preload links for the dynamic imports of `main.tsx`, so that the browser fetches them early. */
const preload: Plugin = {
  name: 'preload',
  transformIndexHtml: {
    order: 'post',
    handler: (_, { bundle = {}, chunk }) =>
      (chunk?.dynamicImports ?? [])
        .flatMap((name) => [name, ...((bundle[name] as typeof chunk)?.imports ?? [])])
        .filter((name) => name !== chunk!.fileName)
        .map((name) => ({ tag: 'link', attrs: { rel: 'modulepreload', href: `./${name}` }, injectTo: 'head' })),
  },
};

async function buildPage(): Promise<void> {
  // Under Jest, `NODE_ENV` is `test`. With that value, Vite would bundle React's development build.
  process.env['NODE_ENV'] = 'production';
  await build({
    configFile: false,
    logLevel: 'warn',
    root: SOURCES,
    base: './', // relative URLs let the application serve the console under any path
    plugins: [runbook, preload],
    build: {
      rolldownOptions: { input: ['index.html', 'runbook.html'].map((name) => join(SOURCES, name)) },
      outDir: PAGE,
      emptyOutDir: true,
      target: ['chrome123', 'firefox120', 'safari17.5'], // the first versions that support CSS light-dark()
      assetsInlineLimit: 0, // the Content-Security-Policy forbids data: URLs
      modulePreload: false,
    },
  });
}

const silent = (): void => undefined;
await withLock(FOLDER, silent, async () => {
  if (isOutdated()) await buildPage();
});
