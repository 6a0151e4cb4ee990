/**
 * Checks which folders of src/ may import each other, and where MongoDB operators, clocks and randomness may be used.
 */
import { describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));

interface SourceFile {
  /** Relative to the repository root, for example `src/jobs/policy/retry_backoff.ts`. */
  path: string;
  /** The source text without comments. */
  code: string;
  /** Imported files (relative to the repository root) and package names. */
  imports: string[];
}

/** Maps the `.js` path of an import to its `.ts` or `.tsx` source file. */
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

const JOBS_TYPES = ['jobs/jobs.types.ts', 'jobs/jobs.options.ts', 'jobs/jobs.events.ts'];
const BELOW_RUNS = [...JOBS_TYPES, 'jobs/policy', 'jobs/store', 'jobs/targets', 'jobs/pod'];
const BELOW_LANES = [...BELOW_RUNS, 'jobs/runs', 'jobs/admission', 'jobs/wake_up'];
const BELOW_ADMIN_SERVICES = [
  ...BELOW_LANES,
  'jobs/enqueue/build_job.ts',
  'schedules',
  'admin/contract',
  'admin/http',
  'admin/policy',
  'admin/store',
];
/**
 * What each folder may import, in addition to its own files and `common`. A file in a subfolder must satisfy both the
 * subfolder's list and the parent folder's list.
 */
const ALLOWED_IMPORTS: Readonly<Record<string, readonly string[]>> = {
  common: [],
  jobs: ['compat', 'migrations'],
  'jobs/policy': ['jobs/jobs.types.ts'],
  'jobs/store': [...JOBS_TYPES, 'jobs/policy'],
  'jobs/targets': [...JOBS_TYPES, 'jobs/policy', 'compat/job_target_class_decorator.ts', 'compat/on_dead_hook.ts'],
  'jobs/pod': [...JOBS_TYPES, 'jobs/policy', 'jobs/store'],
  'jobs/runs': BELOW_RUNS,
  'jobs/admission': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/fast_lane': BELOW_LANES,
  'jobs/long_lane': BELOW_LANES,
  'jobs/lossy': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/wake_up': [...BELOW_RUNS, 'jobs/runs'],
  'jobs/enqueue': [...BELOW_RUNS, 'jobs/runs', 'jobs/lossy', 'jobs/wake_up'],
  'jobs/control': [...BELOW_LANES, 'jobs/enqueue/build_job.ts'],
  'jobs/observability': [...BELOW_LANES, 'jobs/fast_lane', 'jobs/long_lane', 'compat/deprecated_metrics.ts'],
  kafka: [...JOBS_TYPES, 'jobs/targets'],
  schedules: [
    ...JOBS_TYPES,
    'jobs/policy/payload_to_json.ts',
    'jobs/policy/job_outcome.ts',
    'jobs/targets',
    'jobs/enqueue',
    'jobs/observability',
    'jobs/pod/background_loop_registry.ts',
    'jobs/policy/stored_error_text.ts',
    'jobs/pod/retention.worker.ts',
    'jobs/jobs.module.ts',
    'jobs/prepare_database.ts',
  ],
  admin: ['jobs', 'schedules'],
  'admin/contract': [],
  'admin/policy': ['jobs/jobs.types.ts', 'jobs/policy', 'admin/contract'],
  'admin/store': [...JOBS_TYPES, 'jobs/policy', 'jobs/store', 'admin/contract', 'admin/policy'],
  'admin/http': ['admin/contract'],
  'admin/services': [...BELOW_ADMIN_SERVICES, 'jobs/observability/jobs_without_worker.ts'],
  'admin/dto': [...BELOW_ADMIN_SERVICES, 'admin/services'],
  'admin/controllers': [...BELOW_ADMIN_SERVICES, 'admin/services', 'admin/dto'],
  compat: ['admin', 'jobs', 'kafka', 'schedules', 'entries/admin.ts'],
  testing: ['jobs', 'schedules'],
  console: ['admin/contract', 'admin/http', 'jobs/policy/runbook_links.ts'],
  'console/app': ['admin/contract'],
  migrations: [...JOBS_TYPES, 'jobs/policy', 'jobs/store', 'schedules/schedules.schema.ts'],
  cli: [
    ...JOBS_TYPES,
    'admin/contract',
    'migrations',
    'jobs/policy',
    'jobs/store',
    'jobs/enqueue/build_job.ts',
    'schedules',
  ],
};

const isIn = (path: string, prefix: string): boolean => path === `src/${prefix}` || path.startsWith(`src/${prefix}/`);

function disallowedImports(files: readonly SourceFile[], folder: string): string[] {
  const allowed = ['common', folder, ...ALLOWED_IMPORTS[folder]!];
  return files
    .filter(({ path }) => isIn(path, folder))
    .flatMap(({ path, imports }) =>
      imports
        .filter((name) => /^(src|test|scripts)\//.test(name) && !allowed.some((prefix) => isIn(name, prefix)))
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
    name: 'policy is pure: it imports no NestJS, MongoDB, clock or random source',
    of: /^src\/((jobs|admin)\/policy\/|schedules\/(cron|run_or_skip_rules)\.ts)/,
    never: /^(@nestjs\/|mongoose$|mongodb$|src\/common\/(ports|async|mongo|setup|transactions)\/)/,
  },
  { name: 'one file imports kafkajs', of: /^src\/(?!kafka\/kafkajs_loader\.ts)/, never: /^kafkajs$/ },
  {
    name: 'only tests import the testing kit',
    of: /^src\/(?!testing\/|entries\/testing\.ts$)/,
    never: /^src\/testing\//,
  },
  { name: 'src imports no tests or scripts', of: /^src\//, never: /^(test|scripts)\// },
  {
    name: 'the engine does not import its own entry points',
    of: /^src\/(?!(entries|examples|compat)\/|(main|app\.module|index)\.ts)/,
    never: /^src\/(entries\/|index\.ts)/,
  },
  {
    name: 'the console app and the admin contract import no server code',
    of: /^src\/(console\/app|admin\/contract)\//,
    never: /^(node:|@nestjs\/|mongoose$|src\/(?!console\/app\/|admin\/contract\/))/,
  },
  {
    name: 'the console texts are pure functions',
    of: /^src\/console\/app\/ui_text\//,
    never: /^(react|src\/console\/app\/(?!ui_text\/|state\/view_urls\.ts$))/,
  },
  { name: 'nothing imports the sample application', of: /^src\/(?!main\.ts)/, never: /^src\/(main|app\.module)\.ts$/ },
];

interface CodeRule {
  name: string;
  allowed: RegExp;
  found: RegExp;
}

const CODE_RULES: CodeRule[] = [
  {
    name: 'MongoDB operators appear only in stores, schemas, indexes and the outcome update',
    allowed: /(\.store|\.schema|\/indexes|\/outcome_update)\.ts$/,
    found:
      /(?<![.\w$])\$(set|unset|setOnInsert|in|nin|eq|ne|gte?|lte?|inc|min|max|mul|or|nor|and|not|exists|type|expr|push|pull|pullAll|addToSet|each|slice|sort|elemMatch|all|match|group|project|lookup|currentDate|cond|ifNull)\b/,
  },
  {
    name: 'only the ports read the system clock and random numbers',
    allowed: /^src\/(common\/ports\/|console\/app\/state\/database_clock\.ts$)/,
    found: /\bDate\.now\(|\bnew Date\(\s*\)|\bperformance\.now\(|\bMath\.random\(/,
  },
  {
    name: "the application's logger, which may throw, is called in one place",
    allowed: /^src\/(common\/non_throwing_logger\.ts$|main\.ts$|examples\/)/,
    found: /\bnew Logger\(|\bLogger\.(log|warn|error|debug|verbose|fatal)\(|\bconsole\.(log|info|warn|error|debug)\(/,
  },
  {
    name: 'only the stores for outcomes, admin actions and retention delete jobs',
    allowed:
      /^src\/(testing|(jobs|admin)\/store)\/(test_queries\.store|outcome\.store|outcome_update|(admin_job_actions|bulk_actions)\.store|long_lane\.store|retention\.store|writes_by_shard_key\.store)\.ts$/,
    found: /\bjobs\.(delete(One|Many)|findOneAndDelete|drop\b)|\bdelete(One|Many): \{|\bdeleteJobs\(/,
  },
  {
    name: 'only the store writer sets a lock timeout',
    allowed: /\/(write_with_lock_timeout|read_retry|replication_lag_check\.store)\.ts$/,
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

function findCycles(files: SourceFile[]): string[] {
  const importsOf = new Map(files.map(({ path, imports }) => [path, imports]));
  const visited = new Set<string>();
  const visit = (path: string, stack: string[]): string[] => {
    if (stack.includes(path)) return [[...stack.slice(stack.indexOf(path)), path].join(' -> ')];
    if (visited.has(path)) return [];
    visited.add(path);
    return (importsOf.get(path) ?? []).flatMap((next) => visit(next, [...stack, path]));
  };
  return files.flatMap(({ path }) => visit(path, []));
}

const sources = readSources();

describe('the sources', () => {
  it('import only files that exist', () => {
    const paths = new Set(sources.map(({ path }) => path));
    const missing = sources.flatMap(({ path, imports }) =>
      imports.filter((name) => /^src\/.*\.tsx?$/.test(name) && !paths.has(name)).map((name) => `${path} -> ${name}`),
    );
    expect(missing).toEqual([]);
    expect(sources.find(({ path }) => path === 'src/common/transactions/transaction.ts')?.imports).toEqual(
      expect.arrayContaining(['node:async_hooks', 'mongoose', 'src/common/errors.ts']),
    );
  });

  it('have an import rule for every top-level folder and every subfolder of jobs and admin', () => {
    const folders = new Set(
      sources.flatMap(({ path }) => /^src\/((?:(?:jobs|admin)\/)?[^/]+)\//.exec(path)?.[1] ?? []),
    );
    expect([...folders].filter((folder) => !(folder in ALLOWED_IMPORTS)).sort()).toEqual(['entries', 'examples']);
  });

  it('have no import cycle, including type imports', () => expect(findCycles(sources)).toEqual([]));

  it.each(Object.keys(ALLOWED_IMPORTS))('%s imports only the allowed folders', (folder) =>
    expect(disallowedImports(sources, folder)).toEqual([]),
  );
  it.each(IMPORT_RULES)('$name', (rule) => expect(forbiddenImports(sources, rule)).toEqual([]));
  it.each(CODE_RULES)('$name', (rule) => expect(forbiddenCode(sources, rule)).toEqual([]));
});

describe('the checker', () => {
  it('finds a cycle through a type import', () => {
    const files = [
      parse('src/a.ts', "import { b } from './b.js';"),
      parse('src/b.ts', "import type { A } from './a.js';"),
    ];
    expect(findCycles(files)).toEqual(['src/a.ts -> src/b.ts -> src/a.ts']);
  });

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
    ['jobs/runs', 'jobs/admission/x'],
    ['jobs/runs', 'jobs/long_lane/x'],
    ['jobs/fast_lane', 'jobs/long_lane/x'],
    ['jobs/long_lane', 'jobs/fast_lane/x'],
    ['admin/services', 'jobs/fast_lane/x'],
    ['admin/services', 'admin/controllers/x'],
    ['admin/store', 'admin/services/x'],
    ['jobs', 'admin/services/x'],
    ['jobs', 'schedules/x'],
    ['schedules', 'admin/services/x'],
    ['common', 'admin/http/x'],
    ['jobs/enqueue', 'jobs/jobs.module'],
    ['kafka', 'jobs/store/collections'],
    ['schedules', 'jobs/store/collections'],
    ['schedules', 'kafka/kafka.module'],
  ])('catches that %s imports %s', (folder, name) => {
    const up = '../'.repeat(folder.split('/').length);
    expect(
      disallowedImports([parse(`src/${folder}/x.ts`, `import { x } from '${up}${name}.js';`)], folder),
    ).toHaveLength(1);
  });

  it.each([
    ['src/jobs/policy/x.ts', '@nestjs/common'],
    ['src/jobs/policy/x.ts', 'mongoose'],
    ['src/jobs/policy/x.ts', '../../common/ports/clock.js'],
    ['src/index.ts', '../test/support/test_pod.js'],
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
    'allows %s',
    (code) => {
      const files = [parse('src/jobs/runs/x.ts', code)];
      expect(CODE_RULES.flatMap((rule) => forbiddenCode(files, rule))).toEqual([]);
    },
  );
});
