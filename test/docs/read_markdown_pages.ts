/** Reads the Markdown pages of the documentation and their code blocks. Paths are relative to the repository root. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));

export interface Page {
  readonly path: string;
  readonly text: string;
}

export interface CodeBlock {
  readonly page: string;
  /** The line of the page on which the code starts, counted from 1. */
  readonly line: number;
  readonly language: string;
  readonly code: string;
  /** The file that the block is copied from, if a `<!-- code of path -->` comment precedes the block. */
  readonly excerptOf: string | undefined;
}

const FENCED_BLOCK = /^ *```(\w*)[^\n]*\n(.*?)^ *```/gms;
const EXCERPT_MARKER = /<!-- code of (\S+) -->\s+(?:<!-- prettier-ignore -->\s+)?$/;

export const read = (path: string): string => readFileSync(join(CHECKOUT, path), 'utf8');

/** Lists the files in a folder and its subfolders, except installed packages. */
export function listFiles(folder: string): string[] {
  return readdirSync(join(CHECKOUT, folder), { withFileTypes: true })
    .filter(({ name }) => name !== 'node_modules')
    .flatMap((entry) => (entry.isDirectory() ? listFiles(`${folder}/${entry.name}`) : [`${folder}/${entry.name}`]));
}

export function readPages(): Page[] {
  return ['README.md', 'CONTRIBUTING.md', 'CHANGELOG.md', ...listFiles('docs')]
    .filter((path) => path.endsWith('.md'))
    .map((path) => ({ path, text: read(path) }));
}

export function findCodeBlocks({ path, text }: Page): CodeBlock[] {
  return [...text.matchAll(FENCED_BLOCK)].map((match) => {
    const before = text.slice(0, match.index);
    return {
      page: path,
      line: before.split('\n').length + 1,
      language: match[1]!,
      code: match[2]!,
      excerptOf: EXCERPT_MARKER.exec(before)?.[1],
    };
  });
}

/** Returns the file name from a first line such as `// app.module.ts`, if the block has one. */
export const declaredFileName = ({ code }: CodeBlock): string | undefined => /^ *\/\/ ([\w.-]+\.ts)\n/.exec(code)?.[1];
