/** Loads the built console (a few hundred kB) into memory. Only the files loaded here can be served. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { extname, join, posix, sep } from 'node:path';
import { gzipSync } from 'node:zlib';

export interface PageFile {
  readonly type: string;
  readonly body: Buffer;
  /** Set only for compressible file types. */
  readonly gzipped?: Buffer;
}

// The published build is CommonJS and finds the console's files through `__dirname`. In this repository, the sources
// run as ES modules, which have no `__dirname`, so the files are read from dist/.
export const PAGE_FOLDER = join(typeof __dirname === 'string' ? __dirname : `${process.cwd()}/dist/console`, 'app');

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.woff2': 'font/woff2',
  '.txt': 'text/plain; charset=utf-8',
};

/** Returns the files by relative URL, such as `assets/index-B2x9.js`. The map is empty if the console is not built. */
export function readConsoleFiles(folder = PAGE_FOLDER): ReadonlyMap<string, PageFile> {
  if (!existsSync(folder)) return new Map();
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(
    (name) => extname(name) in CONTENT_TYPES,
  );
  return new Map(names.map((name) => [name.replaceAll(sep, posix.sep), loadFile(join(folder, name))]));
}

function loadFile(path: string): PageFile {
  const type = CONTENT_TYPES[extname(path)]!;
  const body = readFileSync(path);
  return { type, body, ...(/text|svg/.test(type) && { gzipped: gzipSync(body) }) };
}
