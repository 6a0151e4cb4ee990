/** Builds an application from the code in the docs, installs the package into it, and runs it. */
import { afterAll, expect } from '@jest/globals';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { testDatabase, type TestDatabase } from '../../src/testing/test_database.js';
import { startNode } from '../support/child.js';
import { CHECKOUT } from '../support/program.js';
import { npm } from './npm.js';

/** A wrong peer dependency is an error, and what npm's cache has is taken from there. */
export const INSTALL = ['install', '--strict-peer-deps', '--prefer-offline', '--no-audit', '--no-fund'];

const databases: TestDatabase[] = [];

/** The folder and the applications' databases are removed after the suite. */
export function scratchFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'sidelane-hosts-'));
  afterAll(async () => {
    for (const database of databases) await database.drop();
    rmSync(folder, { recursive: true, force: true });
  });
  return folder;
}

/** What a newcomer writes, by the pages that tell how: the code that stands for a file of our own examples. */
const BY_THE_BOOK = [
  { page: 'README.md', file: 'orders.module.ts' },
  { page: 'docs/testing.md', file: 'orders.spec.ts' },
  { page: 'docs/testing.md', file: 'database.ts' },
];

function codeOf({ page, file }: (typeof BY_THE_BOOK)[number]): string {
  const [, after] = readFileSync(join(CHECKOUT, page), 'utf8').split(`<!-- code of test/examples/orders/${file} -->`);
  return /```ts\n(.*?)```/s.exec(after!)![1]!;
}

function createHost(folder: string, kind: string): string {
  const home = join(folder, kind);
  for (const part of [kind, 'app']) cpSync(join(CHECKOUT, 'test/hosts', part), home, { recursive: true });
  for (const part of BY_THE_BOOK) writeFileSync(join(home, 'src', part.file), codeOf(part));
  return home;
}

/** Each process has a database of its own: it need not wait for the partitions of one that has gone. */
function onOwnDatabase(env: Record<string, string>): Record<string, string> {
  const database = testDatabase();
  databases.push(database);
  return { ...env, MONGO_URI: database.uri, QUEUE_REDIS_URL: '' }; // these hosts have no ioredis
}

async function deliverOne(home: string, env: Record<string, string>): Promise<void> {
  const app = startNode(['dist/main.js'], { ...env, PORT: '0' }, { cwd: home, node: 'node' });
  try {
    await app.said('answers on ');
    const url = /answers on (\S+)/.exec(app.output())![1]!;
    expect((await fetch(`${url}/orders/A1`, { method: 'POST' })).status).toBe(201);
    await app.said("announced { no: 'A1' }");
  } finally {
    await app.end();
  }
}

export async function expectHostToWork(
  folder: string,
  kind: string,
  source: string,
  env: Record<string, string> = {},
): Promise<void> {
  const home = createHost(folder, kind);
  // A git install builds the package in its `prepare` script.
  await npm(home, [...INSTALL, ...(source.startsWith('git+') ? [] : ['--ignore-scripts']), source], {
    SCARF_ANALYTICS: 'false',
    ...env,
  });
  await npm(home, ['run', 'build'], env);
  await deliverOne(home, onOwnDatabase(env));
  await npm(home, ['test'], onOwnDatabase(env));
}
