/**
 * Checks the code excerpts, file names and links in the documentation. Also checks that the documentation pages named
 * in the source code exist.
 */
import { describe, expect, it } from '@jest/globals';
import { Marked, type Token } from 'marked';
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { anchorOf } from '../../scripts/runbook_html.js';
import {
  CHECKOUT,
  declaredFileName,
  findCodeBlocks,
  listFiles,
  read,
  readPages,
  type Page,
} from './read_markdown_pages.js';

const SOURCE_PATH = /`([\w./-]+\.(?:ts|tsx|mjs)|(?:src|test|scripts)\/[\w./-]+)`/g;
/**
 * Matches the path of a documentation page, with an optional anchor. The path of a design decision also matches without
 * `.md`.
 */
const DOCS_PATH = /\bdocs\/(?:[\w/-]+\.md(?:#[\w-]+)?|decisions\/[\w-]+)/g;
const ABSOLUTE_URL = /^[a-z]+:/;
/** Copies from earlier releases, which must not be edited. */
const FROZEN_FILE = /^test\/compat\/(?:fixtures|app_\w+)\//;

const pages = readPages();
const sourceFiles = ['src', 'test', 'scripts'].flatMap(listFiles);
const anchorsByPage = new Map(pages.map(({ path, text }) => [path, findAnchors(text)]));

/** Removes formatting, and replaces relative imports of the sources with the package imports that a user writes. */
function normalizeCode(code: string): string {
  return code
    .replace(/'[./]+\/src\/(?:(\w+)\/)?index\.js'/g, (_, entry?: string) =>
      entry ? `'sidelane/${entry}'` : `'sidelane'`,
    )
    .replace(/\s+/g, '')
    .replace(/,(?=[)\]}])/g, '');
}

/** Returns all Markdown tokens, including those nested in lists, tables and links. */
function tokenize(markdown: string): Token[] {
  const marked = new Marked();
  const tokens: Token[] = [];
  void marked.walkTokens(marked.lexer(markdown), (token) => void tokens.push(token));
  return tokens;
}

/** Returns the anchors of all headings. Like GitHub, it appends `-1`, `-2` and so on to repeated headings. */
function findAnchors(markdown: string): string[] {
  const anchors = tokenize(markdown).flatMap((token) =>
    token.type === 'heading' ? [anchorOf(token.text as string)] : [],
  );
  return anchors.map((anchor, index) => {
    const repeats = anchors.slice(0, index).filter((earlier) => earlier === anchor).length;
    return repeats === 0 ? anchor : `${anchor}-${repeats}`;
  });
}

/**
 * Returns true if the file or heading exists. `reference` is `path` or `path#anchor`, relative to the repository root.
 */
function exists(reference: string): boolean {
  const [path = '', anchor] = reference.split('#');
  const anchors = anchorsByPage.get(path);
  return anchor && anchors ? anchors.includes(anchor) : existsSync(join(CHECKOUT, path));
}

function findBrokenLinks({ path, text }: Page): string[] {
  return tokenize(text)
    .flatMap((token) => (token.type === 'link' || token.type === 'image' ? [token.href as string] : []))
    .filter((href) => !ABSOLUTE_URL.test(href))
    .filter((href) => !exists(href.startsWith('#') ? path + href : posix.join(posix.dirname(path), href)));
}

function findMissingFiles(page: Page): string[] {
  // These files need not exist in the repository, because a user creates them from the page's code blocks.
  const samples = findCodeBlocks(page).map((block) => posix.basename(block.excerptOf ?? declaredFileName(block) ?? ''));
  return [...page.text.matchAll(SOURCE_PATH)]
    .map((match) => match[1]!)
    .filter((path) => !samples.includes(posix.basename(path)))
    .filter((path) => !exists(path) && !sourceFiles.some((file) => file.endsWith(`/${path}`)));
}

describe.each(pages)('$path', (page) => {
  it('links only to files and headings that exist', () => expect(findBrokenLinks(page)).toEqual([]));

  it('mentions only source files that exist', () => expect(findMissingFiles(page)).toEqual([]));
});

const excerpts = pages.flatMap(findCodeBlocks).filter(({ excerptOf }) => excerptOf !== undefined);

it.each(excerpts)('the excerpt at $page:$line matches $excerptOf', ({ excerptOf, code }) => {
  expect(normalizeCode(read(excerptOf!))).toContain(normalizeCode(code));
});

it('the source code mentions only pages and headings that exist', () => {
  const broken = sourceFiles
    .filter((file) => !FROZEN_FILE.test(file))
    .flatMap((file) => (read(file).match(DOCS_PATH) ?? []).map((reference) => ({ file, reference })))
    .filter(({ reference }) => !exists(reference));
  expect(broken).toEqual([]);
});

it('detects links to a missing page, heading or image', () => {
  const text =
    '[valid](../README.md#install) [page](missing.md) [heading](../README.md#missing) [![image](missing.png)](#missing)';
  expect(findBrokenLinks({ path: 'docs/jobs.md', text })).toEqual([
    'missing.md',
    '../README.md#missing',
    '#missing',
    'missing.png',
  ]);
});
