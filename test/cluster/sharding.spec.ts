/**
 * Tests the engine on two shards behind `mongos`. The fault-injection suite covers chunk migrations and shard elections
 * under load.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { createConnection } from 'mongoose';
import { runApplication } from '../../scripts/query_plans/run_every_query.js';
import type { Command } from '../../scripts/bench/capture_query_plans.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { cli, doctorFindings } from '../support/run_cli.js';
import { startShardedCluster, type ShardedCluster } from '../support/cluster/sharded_cluster.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';

let cluster: ShardedCluster;
let db: TestDatabase;
let uri: string;
const pods: TestPod[] = [];

beforeAll(async () => {
  cluster = await startShardedCluster({ shards: [{ size: 1 }, { size: 2, delay_ms: 0 }] });
});
beforeEach(async () => {
  db = new TestDatabase(`mongodb://${cluster.router.host}/`);
  uri = await cluster.database(db.name);
});
afterEach(() => Promise.all(pods.splice(0).map((pod) => pod.close())));
afterAll(() => cluster?.close());

async function boot(...args: Parameters<TestDatabase['pod']>): Promise<TestPod> {
  pods.push(await db.pod(...args));
  return pods.at(-1)!;
}

/** Shards the jobs collection by target name. The second shard gets the names that are `>= first`. */
async function shardAt(first: string): Promise<void> {
  expect(await cli(uri, 'shard')).toMatchObject({ code: 0 });
  await cluster.router.command({ moveRange: `${db.name}.jobs`, min: { target: first }, toShard: 'shard1' });
}

describe('sidelane shard', () => {
  it('refuses a replica set', async () => {
    const { code, output } = await cli(process.env['MONGO_URI']!, 'shard', '--json');
    expect([code, JSON.parse(output)]).toMatchObject([2, { code: 'not_sharded_cluster' }]);
  });

  it('needs stopped pods, can be repeated, and keeps the jobs and their dedupe keys', async () => {
    const sent: unknown[] = [];
    const targets = [{ name: 'mail:send', handler: async ({ payload }: Job) => void sent.push(payload) }];
    const before = await boot({}, targets);
    await before.leases.heartbeat();
    await before.sideEffect.enqueue('mail:send', 'first', { key: 'a', dedupe_key: 'welcome' });
    expect(await cli(uri, 'shard')).toMatchObject({ code: 2, output: expect.stringContaining('Stop all pods') });
    await before.close();

    await cluster.router.failPoint('failCommand', { times: 1 }, { failCommands: ['shardCollection'], errorCode: 8 });
    expect(await cli(uri, 'shard')).toMatchObject({ code: 2 });
    await shardAt('m');
    expect(await cli(uri, 'shard')).toMatchObject({ code: 0, output: expect.stringContaining('already sharded') });
    expect(await cli(uri, 'migrate')).toMatchObject({ code: 0 });

    const pod = await boot({}, targets);
    const enqueueDuplicate = () => pod.sideEffect.enqueue('mail:send', 'second', { key: 'b', dedupe_key: 'welcome' });
    expect([await enqueueDuplicate(), await inTransaction(pod.connection, enqueueDuplicate)]).toMatchObject([
      { inserted: false },
      { inserted: false },
    ]);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(sent).toEqual(['first']);
    expect(await doctorFindings(uri, db.name)).toEqual([]);
  });
});

describe.each([
  ['can', 'off'],
  ['cannot', 'alwaysOn'],
])('a pod whose user %s read the shard catalog', (_, mode) => {
  const unauthorized = { failCommands: ['find'], namespace: 'config.collections', errorCode: 13 };
  beforeAll(() => cluster.router.failPoint('failCommand', mode, unauthorized));
  afterAll(() => cluster.router.failPoint('failCommand', 'off'));

  it.each([
    ['jobs', { target: 1, partition: 1 }],
    ['jobs', { target: 'hashed' }],
    ['job_partitions', { partition: 1 }],
  ])('refuses %s sharded by %j', async (name, key) => {
    await cluster.router.command({ shardCollection: `${db.name}.${name}`, key });
    const message = expect.stringContaining(mode === 'off' ? JSON.stringify(key) : `${name} is sharded, but not by`);
    await expect(boot()).rejects.toMatchObject({ code: 'unsupported_shard_key', message });
  });

  it('boots on the supported key', async () => {
    expect(await cli(uri, 'shard')).toMatchObject({ code: 0 });
    expect(await (await boot()).jobs.indexExists('dedupe_by_target')).toBe(true);
  });
});

it('serves every query of the engine and the admin API with targets on both shards', async () => {
  await shardAt('p');
  const connection = await createConnection(uri).asPromise();
  const sent: Command[] = [];
  await runApplication(db, connection, sent);
  await connection.close();
  expect(sent.length).toBeGreaterThan(500);
});

it('runs jobs with the same exclusive code one at a time, even if their targets are on different shards', async () => {
  await shardAt('b');
  const seen = { running: 0, maxRunning: 0, runs: 0 };
  const handler = async (): Promise<void> => {
    seen.maxRunning = Math.max(seen.maxRunning, ++seen.running);
    await new Promise((resolve) => setTimeout(resolve, 100));
    seen.running--;
    seen.runs++;
  };
  for (const name of ['a:build', 'b:build']) {
    const pod = await boot({}, [{ name, lane: 'long', exclusive: true, handler }]);
    for (let n = 0; n < 5; n++) await pod.sideEffect.enqueue(name, n, { code: 'monthly' });
  }
  for (let race = 0; race < 5; race++) await Promise.all(pods.map((pod) => pod.longLane.runOnce()));
  for (const pod of pods) await pod.drain();
  expect(seen).toEqual({ running: 0, maxRunning: 1, runs: 10 });
});

it('resends a read that gets no response from a shard, as after a frozen primary was replaced', async () => {
  const pod = await boot();
  const hang = { failCommands: ['find'], namespace: `${db.name}.jobs`, failInternalCommands: true };
  const { members } = cluster.shards[0]!;
  await members[0]!.failPoint('failCommand', { times: 1 }, { ...hang, blockConnection: true, blockTimeMS: 20_000 });
  expect(await pod.commandsOf(() => pod.jobs.find({}).toArray())).toEqual(['find', 'find']);
});

it('runs both lanes while the majority of a shard lags', async () => {
  await shardAt('a');
  const sent: string[] = [];
  const handler = async ({ target }: Job) => void sent.push(target);
  const lanes = ['fast', 'long'] as const;
  const pod = await boot(
    {},
    lanes.map((lane) => ({ name: `mail:${lane}`, lane, handler })),
  );
  await pod.leases.heartbeat();
  for (const lane of lanes) await pod.sideEffect.enqueue(`mail:${lane}`, {});
  const delay = (ms: number) => cluster.shards[1]!.members.forEach(({ link }) => (link.delay_ms = ms));
  delay(1_300);
  await Promise.all([pod.lane.runOnce(), pod.longLane.runOnce()]).finally(() => delay(0));
  expect(sent.sort()).toEqual(['mail:fast', 'mail:long']);
  expect(await pod.jobs.countDocuments()).toBe(0);
});
