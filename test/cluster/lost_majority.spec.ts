/**
 * Uses a primary, a secondary and an arbiter. While the secondary does not replicate, the primary accepts writes but
 * cannot acknowledge them with `w: 'majority'`.
 */
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import { prepareDatabase } from '../../src/jobs/prepare_database.js';
import { JobsEvents } from '../../src/jobs/jobs.events.js';
import { resolveJobsOptions } from '../../src/jobs/jobs.options.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { EngineHealth } from '../../src/jobs/observability/health_monitor.js';
import { createConnection } from 'mongoose';
import { doctorFindings } from '../support/run_cli.js';
import { startReplicaSet, type ReplicaSet } from '../support/cluster/replica_set.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase } from '../support/test_pod.js';

let set: ReplicaSet;
let db: TestDatabase;
const setMajorityAvailable = (available: boolean): Promise<void> => set.replication([set.members[1]!], available);

beforeAll(async () => {
  set = await startReplicaSet({ arbiter: true });
  db = new TestDatabase(set.uri());
  await (await db.pod({ partitions: 1 })).close();
});
afterEach(async () => {
  await setMajorityAvailable(true);
  await db.reset();
});
afterAll(() => set?.close());

it.each([
  ['fast', 110_000],
  ['long', 110_000],
  ['long', 600_000],
] as const)('%s lane: an unsent at-most-once job runs after %d ms without a majority', async (lane, outage_ms) => {
  const sent: unknown[] = [];
  const clock = new FakeClock();
  const handler = async ({ payload }: Job) => void sent.push(payload);
  const targets = [{ name: 'cards:charge', lane, delivery_mode: 'at_most_once' as const, handler }];
  const options = { partitions: 1, command_timeout_ms: 1_500 };
  const owner = await db.pod(options, targets, clock);
  const other = await db.pod(options, targets, clock);
  await owner.leases.heartbeat();
  await owner.sideEffect.enqueue('cards:charge', 'a');

  await setMajorityAvailable(false);
  await Promise.allSettled([owner.drain(1), owner.leases.heartbeat(), other.leases.heartbeat()]);
  await Promise.allSettled([owner.longLane.runOnce()]);
  clock.advance(outage_ms);
  await Promise.allSettled([owner.longLane.runOnce()]);
  await setMajorityAvailable(true);
  await owner.connection.collection('other').insertOne({}, { writeConcern: { w: 'majority' } });
  expect(sent).toEqual([]);

  // Worst case: the second pod (`other`) reaches the database first. Only the pod that took the job (`owner`) knows
  // that the job was never sent.
  clock.advance(1_000);
  await other.sweeper.sweep();
  await other.leases.heartbeat();
  await owner.leases.heartbeat();
  await other.leases.heartbeat();
  await owner.drain();
  await other.drain();
  expect(await owner.jobs.find().toArray()).toEqual([]);
  expect(sent).toEqual(['a']);
});

it('the health check and doctor report no_majority until the majority is back', async () => {
  const clock = new FakeClock();
  const pod = await db.pod({ partitions: 1, workers: 'off' }, [], clock);
  const health = pod.module.get(EngineHealth);
  await setMajorityAvailable(false);
  await pod.connection.collection('other').insertOne({});
  clock.advance(60_000);
  const [findings] = await Promise.all([doctorFindings(set.uri(), db.name), health.runOnce()]);
  expect(findings).toEqual(['no_majority', 'weak_commits']);
  expect(Object.keys(health.check().details.problems)).toContain('no_majority');

  await setMajorityAvailable(true);
  clock.advance(60_000);
  await health.runOnce();
  expect(Object.keys(health.check().details.problems)).not.toContain('no_majority');
  expect(await doctorFindings(set.uri(), db.name)).not.toContain('no_majority');
});

it('startup and doctor warn while the default write concern is w:1', async () => {
  async function warnings(query: string): Promise<boolean[]> {
    const connection = await createConnection(set.uri(db.name) + query).asPromise();
    const events = new JobsEvents();
    let warned = false;
    events.on((event) => (warned ||= event.type === 'setup_warned' && event.code === 'weak_commits'));
    await prepareDatabase(connection, resolveJobsOptions({ partitions: 1 }), events);
    await connection.close();
    return [warned, (await doctorFindings(set.uri() + query, db.name)).includes('weak_commits')];
  }
  const setDefault = (w: 1 | 'majority') =>
    set.members[0]!.command({ setDefaultRWConcern: 1, defaultWriteConcern: { w } });
  expect(await warnings('')).toEqual([true, true]);
  expect(await warnings('&w=majority')).toEqual([false, false]);
  await setDefault('majority');
  expect(await warnings('')).toEqual([false, false]);
  await setDefault(1);
  expect(await warnings('')).toEqual([true, true]);
});
