/**
 * Processes of tests run plain JavaScript, compiled once and kept under the hash of the sources. So each starts in half the
 * time, and all of one run have the same code, even if somebody edits a source meanwhile.
 */
import { transformSync } from '@swc/core';
import { createHash, randomUUID } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));
const CACHE = join(CHECKOUT, 'node_modules/.cache/sidelane-programs');
const FOLDERS = ['src', 'test/support', 'test/faults/harness'];
const KEPT = 8;

let built: string | undefined;

/** Answers the path of the program to run. `main`: a source in one of the folders above. */
export function programOf(main: string): string {
  built ??= build();
  utimesSync(built, new Date(), new Date()); // `prune` removes the oldest
  return join(built, main.replace(/\.ts$/, '.js'));
}

interface Source {
  path: string;
  text: string;
}

function sourcesOf(folders: readonly string[]): Source[] {
  return folders
    .flatMap((folder) =>
      readdirSync(join(CHECKOUT, folder), { recursive: true, encoding: 'utf8' })
        .filter((name) => name.endsWith('.ts') && !name.endsWith('.spec.ts'))
        .map((name) => join(folder, name)),
    )
    .sort()
    .map((path) => ({ path, text: readFileSync(join(CHECKOUT, path), 'utf8') }));
}

/** Covers the names and the texts of the sources. */
export function hashOf(sources: readonly Source[]): string {
  const hash = createHash('sha256');
  for (const { path, text } of sources) hash.update(JSON.stringify([path, text]));
  return hash.digest('hex').slice(0, 16);
}

let code: string | undefined;

/** Hash of what a round tries: the engine, the pods, and the scenarios with their judge. Taken once per process. */
export function codeUnderTest(): string {
  return (code ??= hashOf(sourcesOf(['src', 'test/faults'])));
}

function build(): string {
  const sources = sourcesOf(FOLDERS);
  const folder = join(CACHE, hashOf(sources));
  if (existsSync(folder)) return folder;
  prune();
  const draft = `${folder}.${randomUUID()}`;
  for (const { path, text } of sources) {
    const file = join(draft, path.replace(/\.ts$/, '.js'));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, translate(path, text));
  }
  writeFileSync(join(draft, 'package.json'), '{"type":"module"}');
  try {
    renameSync(draft, folder);
  } catch {
    rmSync(draft, { recursive: true, force: true }); // somebody else was first
  }
  return folder;
}

/** Removes programs of older sources and unfinished drafts. The newest stay: another run may be using them. */
function prune(): void {
  mkdirSync(CACHE, { recursive: true });
  const folders = readdirSync(CACHE).map((name) => ({
    name,
    at: statSync(join(CACHE, name), { throwIfNoEntry: false })?.mtimeMs ?? 0,
  }));
  for (const { name } of folders.sort((a, b) => b.at - a.at).slice(KEPT - 1)) {
    rmSync(join(CACHE, name), { recursive: true, force: true });
  }
}

function translate(filename: string, text: string): string {
  const { code } = transformSync(text, {
    filename,
    swcrc: false,
    jsc: {
      target: 'es2022',
      parser: { syntax: 'typescript', decorators: true },
      transform: { legacyDecorator: true, decoratorMetadata: true },
      keepClassNames: true,
    },
    module: { type: 'es6' },
    // No source maps: they double what a pod costs, and lines are easy to find in the program that is kept.
    sourceMaps: false,
  });
  return code;
}
