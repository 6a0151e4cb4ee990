/**
 * Who may import whom, and where Mongo operators, time and chance may stand. Read from the import lines of src/, so a
 * shortcut through a boundary fails here before anybody gets used to it.
 */
import { describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));

interface SourceFile {
  /** From the checkout: `src/jobs/policy/retry.ts`. */
  path: string;
  /** Without its comments. */
  code: string;
  /** Files of ours by their path from the checkout, packages by their name as written. */
  imports: string[];
}

/** Imports name what is built: `.js` of a `.ts`, or of a `.tsx` where there is one. */
function sourceOf(built: string): string {
  const typescript = built.replace(/\.js$/, '.ts');
  return existsSync(join(CHECKOUT, `${typescript}x`)) ? `${typescript}x` : typescript;
}

function parse(path: string, text: string): SourceFile {
  const code = text.replace(/\/\*[\s\S]*?\*\//g, '').replace(/(^|\s)\/\/.*$/gm, '$1');
  const imports = [...code.matchAll(/\b(?:from|import)\s*\(?\s*['"]([^'"]+)['"]/g)].map(([, name]) =>
    name!.startsWith('.') ? sourceOf(posix.join(posix.dirname(path), name!)) : name!,
  );
  return { path, code, imports };
}

function readSources(): SourceFile[] {
  return readdirSync(join(CHECKOUT, 'src'), { recursive: true, encoding: 'utf8' })
    .map((name) => posix.join('src', name.replaceAll('\\', '/')))
    .filter((path) => /\.tsx?$/.test(path))
    .map((path) => parse(path, readFileSync(join(CHECKOUT, path), 'utf8')));
}

/**
 * The plan of the house: what each room may import beside itself and `common`. Read it from the bottom up: nobody knows who
 * stands above. A file of `src/jobs` itself is named; those that are not (modules, boot) may be imported by the hosts' face
 * and by modules alone.
 */
const WORDS = ['jobs/jobs.types.ts', 'jobs/jobs.options.ts', 'jobs/jobs.events.ts'];
const BELOW_RUNS = [...WORDS, 'jobs/policy', 'jobs/store', 'jobs/targets', 'jobs/pod'];
const BELOW_LANES = [...BELOW_RUNS, 'jobs/runs', 'jobs/gates', 'jobs/wake_up'];
const ROOMS: Readonly<Record<string, readonly string[]>> = {
  common: [],
  'jobs/policy': ['jobs/jobs.types.ts'],
  'jobs/store': [...WORDS, 'jobs/policy'],
  'jobs/targets': [...WORDS, 'jobs/policy', 'compat/class_target.ts', 'compat/on_dead.ts'],
  'jobs/pod': [...WORDS, 'jobs/policy', 'jobs/store'],
  'jobs/runs': BELOW_RUNS,
  'jobs/gates': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/fast_lane': BELOW_LANES,
  'jobs/long_lane': BELOW_LANES,
  'jobs/lossy': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/wake_up': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/enqueue': [...BELOW_RUNS, 'jobs/runs', 'jobs/lossy', 'jobs/wake_up'],
  'jobs/admin': [...BELOW_RUNS, 'jobs/runs', 'jobs/gates', 'jobs/wake_up', 'jobs/enqueue/enqueue_row.ts'],
  'jobs/control': [...BELOW_LANES, 'jobs/enqueue/enqueue_row.ts'],
  'jobs/observability': [...BELOW_LANES, 'jobs/fast_lane', 'jobs/long_lane', 'compat/metrics.ts'],
  kafka: [...WORDS, 'jobs/targets'],
  schedules: [
    ...WORDS,
    'jobs/policy/payload.ts',
    'jobs/policy/outcome.ts',
    'jobs/targets',
    'jobs/enqueue',
    'jobs/observability',
    'jobs/pod/engine_loops.ts',
    'admin/services/audit.service.ts',
    'jobs/policy/failure_text.ts',
    'jobs/pod/retention.worker.ts',
    'jobs/jobs.module.ts',
    'jobs/boot.ts',
  ],
  compat: ['jobs', 'kafka', 'schedules', 'entries/admin.ts'],
  testing: ['jobs', 'schedules'],
  console: ['common/setup/options_check.ts', 'jobs/policy/runbook.ts'],
  // Runs in a browser: of the rest of the house it knows nothing but the admin API's answers.
  'console/app': [],
  migrations: [...WORDS, 'jobs/policy', 'jobs/store', 'schedules/schedules.schema.ts'],
  cli: [...WORDS, 'migrations', 'jobs/policy', 'jobs/store', 'jobs/enqueue/enqueue_row.ts', 'schedules'],
};

const isIn = (path: string, place: string): boolean => path === `src/${place}` || path.startsWith(`src/${place}/`);

/** Imports of ours that the plan does not know. */
function strangers(files: readonly SourceFile[], room: string): string[] {
  const allowed = ['common', room, ...ROOMS[room]!];
  return files
    .filter(({ path }) => isIn(path, room))
    .flatMap(({ path, imports }) =>
      imports
        .filter((name) => /^(src|test|scripts)\//.test(name) && !allowed.some((place) => isIn(name, place)))
        .map((name) => `${path} -> ${name}`),
    );
}

interface ImportRule {
  name: string;
  of: RegExp;
  never: RegExp;
}

const IMPORT_RULES: ImportRule[] = [
  {
    name: 'policy is pure: no Nest, no Mongo; time and chance are its arguments',
    of: /^src\/(jobs\/policy\/|schedules\/(cron|schedule_rules)\.ts)/,
    never: /^(@nestjs\/|mongoose$|mongodb$|src\/common\/(ports|utils)\/)/,
  },
  { name: 'one file imports kafkajs', of: /^src\/(?!kafka\/kafkajs\.ts)/, never: /^kafkajs$/ },
  {
    name: 'only tests know the testing kit',
    of: /^src\/(?!testing\/|entries\/testing\.ts$)/,
    never: /^src\/testing\//,
  },
  { name: 'nothing that ships knows tests or scripts', of: /^src\//, never: /^(test|scripts)\// },
  {
    name: 'the entries are for hosts alone',
    of: /^src\/(?!(entries|examples|compat)\/|(main|app\.module|index)\.ts)/,
    never: /^src\/(entries\/|index\.ts)/,
  },
  {
    name: 'the page of the console runs in a browser',
    of: /^src\/console\/app\//,
    never: /^(node:|@nestjs\/|mongoose$|src\/(?!console\/app\/))/,
  },
  {
    name: 'its sentences are pure',
    of: /^src\/console\/app\/words\//,
    never: /^(react|src\/console\/app\/(?!words\/|api\/contract\.ts$|state\/links\.ts$))/,
  },
  { name: 'nothing knows the sample host', of: /^src\/(?!main\.ts)/, never: /^src\/(main|app\.module)\.ts$/ },
];

interface CodeRule {
  name: string;
  allowed: RegExp;
  found: RegExp;
}

const CODE_RULES: CodeRule[] = [
  {
    name: 'Mongo operators stand only in stores, schemas, indexes and the outcome update',
    allowed: /(\.store|\.schema|\/indexes|\/outcome_update)\.ts$/,
    found:
      /(?<![.\w$])\$(set|unset|setOnInsert|in|nin|eq|ne|gte?|lte?|inc|min|max|mul|or|nor|and|not|exists|type|expr|push|pull|pullAll|addToSet|each|slice|sort|elemMatch|all|match|group|project|lookup|currentDate|cond|ifNull)\b/,
  },
  {
    name: 'the time and chance of the machine stand only in the ports',
    allowed: /^src\/(common\/ports\/|console\/app\/state\/clock\.ts$)/,
    found: /\bDate\.now\(|\bnew Date\(\s*\)|\bperformance\.now\(|\bMath\.random\(/,
  },
  {
    name: "the host's logger, which may throw, is called in one place",
    allowed: /^src\/(common\/host_log\.ts$|main\.ts$|examples\/)/,
    found: /\bnew Logger\(|\bLogger\.(log|warn|error|debug|verbose|fatal)\(|\bconsole\.(log|info|warn|error|debug)\(/,
  },
  {
    name: 'rows are deleted only where a run ended well, an admin acted, or an expiry that was switched on is over',
    allowed:
      /^src\/(testing|jobs\/store)\/(testing\.store|outcome\.store|outcome_update|admin_(change|bulk)\.store|long_lane\.store|retention\.store|by_target\.store)\.ts$/,
    found: /\bjobs\.(delete|findOneAndDelete|drop\b)|\bdelete(One|Many): \{|\bdeleteJobs\(/,
  },
  {
    name: 'only the store writer sets a lock timeout',
    allowed: /\/(store_writer|read_retry|majority_check\.store)\.ts$/,
    found: /\bmaxTimeMS:/,
  },
  { name: 'only stores call the store writer', allowed: /(\.store|\/engine_database)\.ts$/, found: /\bwriter\.write/ },
];

const forbiddenImports = (files: SourceFile[], { of, never }: ImportRule): string[] =>
  files
    .filter(({ path }) => of.test(path))
    .flatMap(({ path, imports }) => imports.filter((name) => never.test(name)).map((name) => `${path} -> ${name}`));

const forbiddenCode = (files: SourceFile[], { allowed, found }: CodeRule): string[] =>
  files.filter(({ path, code }) => !allowed.test(path) && found.test(code)).map(({ path }) => path);

const sources = readSources();

describe('the sources', () => {
  it('are read: every import of ours leads to a file that exists', () => {
    const paths = new Set(sources.map(({ path }) => path));
    const lost = sources.flatMap(({ path, imports }) =>
      imports.filter((name) => /^src\/.*\.tsx?$/.test(name) && !paths.has(name)).map((name) => `${path} -> ${name}`),
    );
    expect(lost).toEqual([]);
    expect(sources.find(({ path }) => path === 'src/common/transactions/transaction.ts')?.imports).toEqual(
      expect.arrayContaining(['node:async_hooks', 'mongoose', 'src/common/errors.ts']),
    );
  });

  it('all stand in a room of the plan, beside those of src/jobs itself and the host', () => {
    const homeless = sources.filter(({ path }) => !Object.keys(ROOMS).some((room) => isIn(path, room)));
    const places = homeless.map(({ path }) =>
      path.replace(/^src\/(entries\/|examples\/|jobs\/(?=[^/]+$)|(?=[^/]+$)).*/, '$1'),
    );
    expect(new Set(places)).toEqual(new Set(['', 'entries/', 'examples/', 'jobs/']));
  });

  it.each(Object.keys(ROOMS))('%s imports only what stands below it', (room) =>
    expect(strangers(sources, room)).toEqual([]),
  );
  it.each(IMPORT_RULES)('$name', (rule) => expect(forbiddenImports(sources, rule)).toEqual([]));
  it.each(CODE_RULES)('$name', (rule) => expect(forbiddenCode(sources, rule)).toEqual([]));
});

describe('the reader', () => {
  it('sees imports of every form, and none in a comment', () => {
    const text = `
      import a from '../store/a.store.js';
      import type {
        B,
      } from "mongoose";
      export * from './c.js';
      import '@nestjs/common';
      const d = await import('../runs/d.js');
      // import e from './e.js';
      /* import f from './f.js'; */
    `;
    expect(parse('src/jobs/policy/x.ts', text).imports).toEqual([
      'src/jobs/store/a.store.ts',
      'mongoose',
      'src/jobs/policy/c.ts',
      '@nestjs/common',
      'src/jobs/runs/d.ts',
    ]);
  });

  it.each([
    ['common', 'jobs/jobs.types'],
    ['jobs/policy', 'jobs/store/collections'],
    ['jobs/store', 'jobs/runs/x'],
    ['jobs/runs', 'jobs/gates/x'],
    ['jobs/runs', 'jobs/long_lane/x'],
    ['jobs/fast_lane', 'jobs/long_lane/x'],
    ['jobs/long_lane', 'jobs/fast_lane/x'],
    ['jobs/admin', 'jobs/fast_lane/x'],
    ['jobs/enqueue', 'jobs/jobs.module'],
    ['kafka', 'jobs/store/collections'],
    ['schedules', 'jobs/store/collections'],
    ['schedules', 'kafka/kafka.module'],
  ])('catches that %s imports %s', (room, name) => {
    const up = '../'.repeat(room.split('/').length);
    expect(strangers([parse(`src/${room}/x.ts`, `import { x } from '${up}${name}.js';`)], room)).toHaveLength(1);
  });

  it.each([
    ['src/jobs/policy/x.ts', '@nestjs/common'],
    ['src/jobs/policy/x.ts', 'mongoose'],
    ['src/jobs/policy/x.ts', '../../common/ports/clock.js'],
    ['src/index.ts', '../test/support/pod.js'],
    ['src/index.ts', './testing/index.js'],
  ])('catches that %s imports %s', (path, name) => {
    const files = [parse(path, `import { x } from '${name}';`)];
    expect(IMPORT_RULES.flatMap((rule) => forbiddenImports(files, rule))).not.toEqual([]);
  });

  it.each([
    `update({ $set: { a: 1 } })`,
    `filter['$in'] = ids`,
    `{ "$gt": 1 }`,
    'Date.now()',
    'new Date()',
    'performance.now()',
    'Math.random()',
    '{ maxTimeMS: 1 }',
    'this.collections.writer.writeBatch(rows, send)',
    "new Logger('Sidelane')",
    'jobs.deleteMany({ target })',
    'jobs.bulkWrite([{ deleteOne: { filter } }])',
  ])('catches %s', (code) => {
    const files = [parse('src/jobs/runs/x.ts', code)];
    expect(CODE_RULES.flatMap((rule) => forbiddenCode(files, rule))).toHaveLength(1);
  });

  it.each(['new Date(ms)', '`${set}`', 'doc.$set(1)', '// uses $set', "text.replace(/a/, '$1')"])(
    'leaves %s alone',
    (code) => {
      const files = [parse('src/jobs/runs/x.ts', code)];
      expect(CODE_RULES.flatMap((rule) => forbiddenCode(files, rule))).toEqual([]);
    },
  );
});
