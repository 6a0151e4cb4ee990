/** Builds an application from the code in the docs, installs the package into it, and runs it. */
import { afterAll, expect } from '@jest/globals';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { testDatabase, type TestDatabase } from '../../src/testing/test_database.js';
import { startNode } from '../support/start_child_process.js';
import { CHECKOUT } from '../support/compile_for_child_processes.js';
import { npm } from './run_npm.js';

/** Arguments for npm: fail on a peer dependency conflict, and prefer cached packages. */
export const INSTALL_ARGS = ['install', '--strict-peer-deps', '--prefer-offline', '--no-audit', '--no-fund'];

const databases: TestDatabase[] = [];

/** Creates a temporary folder. The folder and the applications' databases are removed after the suite. */
export function createTempFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-hosts-'));
  afterAll(async () => {
    for (const database of databases) await database.drop();
    rmSync(folder, { recursive: true, force: true });
  });
  return folder;
}

/** The source files of the application, each with the documentation page that its code is copied from. */
const DOC_SAMPLES = [
  { page: 'README.md', file: 'orders.module.ts' },
  { page: 'docs/testing.md', file: 'orders.spec.ts' },
  { page: 'docs/testing.md', file: 'database.ts' },
];

function readSample({ page, file }: (typeof DOC_SAMPLES)[number]): string {
  const [, after] = readFileSync(join(CHECKOUT, page), 'utf8').split(`<!-- code of test/examples/orders/${file} -->`);
  return /```ts\n(.*?)```/s.exec(after!)![1]!;
}

function createApp(folder: string, kind: string): string {
  const appFolder = join(folder, kind);
  for (const part of [kind, 'app']) cpSync(join(CHECKOUT, 'test/host_apps', part), appFolder, { recursive: true });
  for (const part of DOC_SAMPLES) writeFileSync(join(appFolder, 'src', part.file), readSample(part));
  return appFolder;
}

/** Gives each process a new database, so that it does not wait for the partition leases of an earlier process. */
function withNewDatabase(env: Record<string, string>): Record<string, string> {
  const database = testDatabase();
  databases.push(database);
  return { ...env, MONGO_URI: database.uri, QUEUE_REDIS_URL: '' }; // these applications do not install ioredis
}

async function expectJobToRun(appFolder: string, env: Record<string, string>): Promise<void> {
  const app = startNode(['dist/main.js'], { ...env, PORT: '0' }, { cwd: appFolder, node: 'node' });
  try {
    await app.waitForOutput('listening on ');
    const url = /listening on (\S+)/.exec(app.output())![1]!;
    expect((await fetch(`${url}/orders/A1`, { method: 'POST' })).status).toBe(201);
    await app.waitForOutput("announced { no: 'A1' }");
  } finally {
    await app.end();
  }
}

export async function expectAppToWork(
  folder: string,
  kind: string,
  source: string,
  env: Record<string, string> = {},
): Promise<void> {
  const appFolder = createApp(folder, kind);
  // An install from git needs scripts enabled, because the package is built by its `prepare` script.
  await npm(appFolder, [...INSTALL_ARGS, ...(source.startsWith('git+') ? [] : ['--ignore-scripts']), source], {
    SCARF_ANALYTICS: 'false',
    ...env,
  });
  await npm(appFolder, ['run', 'build'], env);
  await expectJobToRun(appFolder, withNewDatabase(env));
  await npm(appFolder, ['test'], withNewDatabase(env));
}
