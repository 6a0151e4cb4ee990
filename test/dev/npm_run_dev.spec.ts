/** End-to-end test of `npm run dev`: starts it, sends the requests that it prints, and stops it with Ctrl-C. */
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import mongoose from 'mongoose';
import { randomUUID } from 'node:crypto';
import { utimesSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { startNode, type Child } from '../support/start_child_process.js';
import { waitFor } from '../support/wait_for.js';
import { runbookCommands } from './runbook_commands.js';

const SOURCE = fileURLToPath(new URL('../../scripts/dev/example_targets.ts', import.meta.url));
const DATABASE = `dev_${randomUUID().slice(0, 8)}`;
/** The startup timeout. Allows for a busy CI server. */
const START_MS = 200_000;
jest.setTimeout(2 * START_MS);
/** Matches a printed `curl` command and captures its Authorization header, origin and route. */
const CURL = /curl -sw '\\n' -H 'Authorization: (.+)' '(.+)\/api\/v1\/sidelane(.+)'/g;

interface Job {
  _id: string;
  target: string;
  attempts: number;
  progress?: { percent: number };
}

let command: Child;
let authorization: string;
let origin: string;
let routes: string[];

async function get<Body>(route: string): Promise<Body> {
  const response = await fetch(`${origin}/api/v1/sidelane${route}`, { headers: { authorization } });
  expect(response.status).toBe(200);
  return (await response.json()) as Body;
}

const jobs = async (filter: string): Promise<Job[]> => (await get<{ data: Job[] }>(`/jobs?${filter}`)).data;

async function podPids(): Promise<number[]> {
  const { data } = await get<{ data: { pod: string; live: boolean }[] }>('/pods');
  return data.filter(({ live }) => live).map(({ pod }) => Number(pod.split(':')[1]));
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

beforeAll(async () => {
  // Use a long grace period: the database can stall for seconds, and a shutdown timeout changes the exit code.
  const env = { DEV_DATABASE: DATABASE, DEV_PORTS: '0,0', SHUTDOWN_GRACE_MS: '30000' };
  command = startNode(['--import', 'tsx', 'scripts/dev/main.ts'], env);
  await command.waitForOutput('Ctrl-C stops');
  const printed = [...command.output().matchAll(CURL)];
  [, authorization, origin] = printed[0] as unknown as [string, string, string];
  routes = printed.map(([, , , route]) => route!);
}, START_MS);

afterAll(async () => {
  await command.end('SIGKILL');
  const connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName: DATABASE }).asPromise();
  await connection.dropDatabase(); // blocks until the open transactions of killed pods are aborted
  await connection.close();
}, 90_000);

it('has example data for every command that it prints', async () => {
  expect(routes).toEqual(expect.arrayContaining(['/jobs?status=DEAD', '/targets', '/schedules']));
  expect(command.output()).not.toContain('no data yet');
  await Promise.all(routes.map((route) => get(route)));
});

it('has jobs in every state', async () => {
  const dead = await jobs('status=DEAD');
  expect(new Set(dead.map(({ target }) => target))).toEqual(new Set(['invoices:send', 'labels:print', 'texts:send']));
  expect(await jobs('status=PENDING&target=reminders:send')).toHaveLength(2);
  expect(await jobs('status=DONE&target=archive:store')).toHaveLength(2);
  const blocked = await get<{ data: object[] }>('/jobs/blocked?target=carrier:book');
  expect(blocked.data).toContainEqual(
    expect.objectContaining({ reason: 'retry', key: 'DO-1001', followers: { count: 2, at_least: false } }),
  );
  await waitFor(
    'the running job to report progress',
    async () => (await jobs('status=RUNNING'))[0]?.progress !== undefined,
  );
});

it('has a paused target, and past, upcoming and disabled schedules', async () => {
  const targets = await get<{ data: object[] }>('/targets');
  expect(targets.data).toContainEqual(expect.objectContaining({ name: 'stock:update', state: 'paused' }));
  const schedules = await get<{ data: object[] }>('/schedules');
  expect(schedules.data).toEqual([
    expect.objectContaining({ code: 'daily_delivery_summary', enabled: true, next_run_at: expect.any(String) }),
    expect.objectContaining({ code: 'stock_check', last_run_at: expect.any(String) }),
    expect.objectContaining({ code: 'weekly_invoices', enabled: false }),
  ]);
});

it('adds no duplicates when seeded again', async () => {
  const response = await fetch(`${origin}/api/v1/dev/seed`, { method: 'POST' });
  expect(await response.json()).toEqual({ added: 0 });
});

it('accepts every API command in the runbook', async () => {
  const [rejected, other] = await jobs('status=DEAD&target=invoices:send');
  const [report] = await jobs('status=RUNNING&target=reports:write');
  const { data: blocked } = await get<{ data: { head: Job }[] }>('/jobs/blocked?target=carrier:book');
  const ago = (ms: number): string => new Date(Date.now() - ms).toISOString();
  /** Maps the runbook's placeholders to targets and job ids in the example data. */
  const replacements = (section: string): [example: string, actual: string][] => [
    [
      'kafka:orders',
      section === 'Target down' ? 'stock:update' : section === 'Blocked key' ? 'carrier:book' : 'invoices:send',
    ],
    ['reports:build', 'reports:write'],
    ['65f1c0ffee65f1c0ffee65f1/skip', `${other!._id}/skip`],
    ['65f1c0ffee65f1c0ffee65f1', (section === 'Cancel jobs' ? report : rejected)!._id],
    ['<head._id>', blocked[0]!.head._id],
    ['<outage start>', ago(3_600_000)],
    ['<now>', ago(0)],
    ['%2F17', '%2Fcustomer%2017'],
  ];
  const failed: unknown[] = [];
  for (const { section, method, path, body } of runbookCommands()) {
    const substitute = (text: string): string =>
      replacements(section).reduce(
        (all, [example, name]) =>
          all.replaceAll(example, name).replaceAll(encodeURIComponent(example), encodeURIComponent(name)),
        text,
      );
    const headers = { authorization, 'content-type': 'application/json' };
    const request = method === 'POST' ? { method, headers, body: body ? substitute(body) : '{}' } : { headers };
    const response = await fetch(`${origin}/api/v1/sidelane${substitute(path)}`, request);
    const isGone = response.status === 404 && section === 'Cancel jobs'; // the runbook documents this 404
    if (!response.ok && !isGone)
      failed.push([section, method, substitute(path), response.status, await response.text()]);
  }
  expect(failed).toEqual([]);
});

it('restarts its pods gracefully when a source file changes', async () => {
  const before = await podPids();
  expect(before).toHaveLength(2);
  utimesSync(SOURCE, new Date(), new Date());
  await command.waitForOutput('pod 2 restarted');
  // If the old pods had been killed instead of shut down gracefully, the API would list them as live for another 30 s.
  await waitFor(
    'two new pods to replace the old ones',
    async () => {
      const after = await podPids();
      return after.length === 2 && !after.some((pid) => before.includes(pid));
    },
    START_MS,
  );
});

it('exits with code 0 on Ctrl-C and leaves no process running', async () => {
  const pids = await podPids();
  expect(await command.end('SIGINT')).toEqual({ code: 0, signal: null });
  expect(command.output()).toContain('pods exited with code 0, code 0');
  expect(pids.filter(isAlive)).toEqual([]);
});
