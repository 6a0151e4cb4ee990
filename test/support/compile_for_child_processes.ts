/**
 * Compiles the TypeScript files that tests start as child processes. The output is cached under the hash of the
 * sources, which halves the startup time. It also means that all child processes use the same code, even if someone
 * edits a file during the test.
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
const MAX_CACHED_BUILDS = 8;

let buildFolder: string | undefined;

/** Returns the path of the compiled file for `main`, which must be a source file in one of `FOLDERS`. */
export function compiledPathOf(main: string): string {
  buildFolder ??= build();
  utimesSync(buildFolder, new Date(), new Date()); // marks the build as recently used, so that `prune` keeps it
  return join(buildFolder, main.replace(/\.ts$/, '.js'));
}

interface Source {
  path: string;
  text: string;
}

function readSources(folders: readonly string[]): Source[] {
  return folders
    .flatMap((folder) =>
      readdirSync(join(CHECKOUT, folder), { recursive: true, encoding: 'utf8' })
        .filter((name) => name.endsWith('.ts') && !name.endsWith('.spec.ts'))
        .map((name) => join(folder, name)),
    )
    .sort()
    .map((path) => ({ path, text: readFileSync(join(CHECKOUT, path), 'utf8') }));
}

/** Hashes the paths and contents of the sources. */
export function hashSources(sources: readonly Source[]): string {
  const hash = createHash('sha256');
  for (const { path, text } of sources) hash.update(JSON.stringify([path, text]));
  return hash.digest('hex').slice(0, 16);
}

let codeHash: string | undefined;

/**
 * Returns a hash of the engine and the fault-injection suite, to identify the tested code. Computed once per process.
 */
export function hashCodeUnderTest(): string {
  return (codeHash ??= hashSources(readSources(['src', 'test/faults'])));
}

function build(): string {
  const sources = readSources(FOLDERS);
  const folder = join(CACHE, hashSources(sources));
  if (existsSync(folder)) return folder;
  prune();
  const tempFolder = `${folder}.${randomUUID()}`;
  for (const { path, text } of sources) {
    const file = join(tempFolder, path.replace(/\.ts$/, '.js'));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, compile(path, text));
  }
  writeFileSync(join(tempFolder, 'package.json'), '{"type":"module"}');
  try {
    renameSync(tempFolder, folder);
  } catch {
    rmSync(tempFolder, { recursive: true, force: true }); // another process finished the same build first
  }
  return folder;
}

/**
 * Removes old and unfinished builds. Keeps the most recently used builds, because another test run may still need them.
 */
function prune(): void {
  mkdirSync(CACHE, { recursive: true });
  const folders = readdirSync(CACHE).map((name) => ({
    name,
    at: statSync(join(CACHE, name), { throwIfNoEntry: false })?.mtimeMs ?? 0,
  }));
  for (const { name } of folders.sort((a, b) => b.at - a.at).slice(MAX_CACHED_BUILDS - 1)) {
    rmSync(join(CACHE, name), { recursive: true, force: true });
  }
}

function compile(filename: string, text: string): string {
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
    // Source maps would make each pod process twice as expensive to run. Without them, the line numbers in stack traces
    // refer to the cached JavaScript.
    sourceMaps: false,
  });
  return code;
}
