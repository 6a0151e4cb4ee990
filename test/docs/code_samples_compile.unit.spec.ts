/**
 * Type-checks each TypeScript block of the documentation as a separate module. If a block's first line is
 * `// name.ts`, other blocks of that page can import it as `./name.js`. Excerpts of real files are left out, because
 * links_and_excerpts.unit.spec.ts compares them with those files.
 */
import { beforeAll, expect, it } from '@jest/globals';
import { dirname, join, resolve } from 'node:path';
import ts from 'typescript';
import {
  CHECKOUT,
  declaredFileName,
  findCodeBlocks,
  read,
  readPages,
  type CodeBlock,
  type Page,
} from './read_markdown_pages.js';

/** This folder exists only in memory. It is inside the repository so that samples can import installed packages. */
const SAMPLES_FOLDER = join(CHECKOUT, 'virtual_samples');

const INVALID_PAGE: Page = {
  path: 'invalid.md',
  text: [
    '```ts',
    '// target.ts',
    "import { defineTarget } from 'sidelane';",
    "export const announce = defineTarget<{ no: string }>('orders:announce');",
    '```',
    '```ts',
    "import type { SideEffectService } from 'sidelane';",
    "import { NoSuchModule } from 'sidelane/kafka';",
    "import { announce } from './target.js';",
    'declare const jobs: SideEffectService;',
    'await jobs.enqueue(announce, { no: null });',
    '```',
  ].join('\n'),
};

function findSamples(page: Page): CodeBlock[] {
  return findCodeBlocks(page).filter(
    ({ language, excerptOf }) => ['ts', 'typescript'].includes(language) && !excerptOf,
  );
}

/** Maps each entry point in package.json, such as `sidelane/kafka`, to its source file, so that no build is needed. */
function mapEntryPoints(): Record<string, string[]> {
  const { exports } = JSON.parse(read('package.json')) as { exports: Record<string, string | { default: string }> };
  const paths: Record<string, string[]> = {};
  for (const [subpath, entry] of Object.entries(exports)) {
    if (typeof entry === 'string') continue;
    const source = entry.default.replace(/^\.\/dist\/(.*)\.js$/, 'src/$1.ts');
    paths[`sidelane${subpath.slice(1)}`] = [join(CHECKOUT, source)];
  }
  return paths;
}

function assignFiles(samples: readonly CodeBlock[]): Map<string, CodeBlock> {
  const files = new Map<string, CodeBlock>();
  for (const sample of samples) {
    const name = declaredFileName(sample) ?? `line_${sample.line}.ts`;
    const file = join(SAMPLES_FOLDER, sample.page, name);
    if (files.has(file)) throw new Error(`${sample.page}:${sample.line}: another sample is already named ${name}`);
    files.set(file, sample);
  }
  return files;
}

function createProgram(files: ReadonlyMap<string, CodeBlock>): ts.Program {
  const { compilerOptions } = JSON.parse(read('tsconfig.json')) as { compilerOptions: unknown };
  const options: ts.CompilerOptions = {
    ...ts.convertCompilerOptionsFromJson(compilerOptions, CHECKOUT).options,
    strictPropertyInitialization: true,
    paths: mapEntryPoints(),
  };
  const folders = new Set([...files.keys()].map((file) => dirname(file)));
  const host = ts.createCompilerHost(options);
  host.getCurrentDirectory = () => CHECKOUT;
  host.directoryExists = (folder) => folders.has(resolve(folder)) || ts.sys.directoryExists(folder);
  host.fileExists = (file) => files.has(resolve(file)) || ts.sys.fileExists(file);
  host.readFile = (file) => files.get(resolve(file))?.code ?? ts.sys.readFile(file);
  return ts.createProgram([...files.keys()], options, host);
}

/** Returns the errors as `page:line: message`. All samples share one program, because loading the types is slow. */
function typeCheck(samples: readonly CodeBlock[]): string[] {
  const files = assignFiles(samples);
  const program = createProgram(files);
  return [...files].flatMap(([file, sample]) => {
    const source = program.getSourceFile(file)!;
    const diagnostics = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)];
    return diagnostics.map(({ start = 0, messageText }) => {
      const line = sample.line + source.getLineAndCharacterOfPosition(start).line;
      return `${sample.page}:${line}: ${ts.flattenDiagnosticMessageText(messageText, '\n')}`;
    });
  });
}

const pages = readPages().filter((page) => findSamples(page).length > 0);
let errors: string[];

const errorsOf = ({ path }: Page): string[] => errors.filter((error) => error.startsWith(`${path}:`));

beforeAll(() => {
  errors = typeCheck([...pages, INVALID_PAGE].flatMap(findSamples));
});

it.each(pages)('the samples in $path compile', (page) => expect(errorsOf(page)).toEqual([]));

it('reports an unknown import and a wrong payload type with their page and line', () => {
  expect(errorsOf(INVALID_PAGE)).toEqual([
    expect.stringMatching(/^invalid\.md:8: .*no exported member 'NoSuchModule'/),
    "invalid.md:11: Type 'null' is not assignable to type 'string'.",
  ]);
});
