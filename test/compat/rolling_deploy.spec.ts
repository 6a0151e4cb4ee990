/** A pod built from release 1025ff6 and a current pod share a database under load. */
import { afterAll, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { DATA_FORMAT } from '../../src/jobs/store/jobs.schema.js';
import { testDatabase } from '../../src/testing/test_database.js';
import { startNode, type Child } from '../support/start_child_process.js';
import { waitFor } from '../support/wait_for.js';
import { createApp, removeApps } from './support/create_app_with_release.js';

const TARGETS = ['fast:at_most_once', 'fast:at_least_once', 'long:at_most_once', 'long:at_least_once'];
const database = testDatabase();
const client = new mongoose.mongo.MongoClient(database.uri);
const db = client.db();
const ledger = db.collection<{ target: string; key: string; runs: { version: number }[] }>('runs');
const pods: Child[] = [];

afterAll(async () => {
  for (const pod of pods) await pod.end('SIGKILL');
  await client.close();
  await database.drop();
  removeApps();
});

async function start(app: string, name: string) {
  const pod = startNode(['rolling_deploy_worker.mjs'], { MONGO_URI: database.uri, POD: name }, { cwd: app });
  pods.push(pod);
  await pod.waitForOutput('ready');
  return pod;
}

async function stop(pod: Child) {
  expect({ ...(await pod.end()), output: pod.output() }).toEqual({
    code: 0,
    signal: null,
    output: 'ready\nstopped enqueuing\n',
  });
}

/**
 * Waits until one pod (`run_by`) has run jobs that another pod (`enqueued_by`) enqueued: at least one job of each
 * target.
 */
function ranJobsOf(run_by: string, enqueued_by: string) {
  const filter = { runs: { $elemMatch: { run_by, enqueued_by } } };
  return waitFor(
    `${run_by} runs jobs of ${enqueued_by}`,
    async () => (await ledger.distinct('target', filter)).length === TARGETS.length,
    60_000,
  );
}

async function moreChanges(count: number) {
  const changes = () => db.collection('changes').estimatedDocumentCount();
  const goal = (await changes()) + count;
  await waitFor(`${goal} changes`, async () => (await changes()) >= goal, 60_000);
}

it('loses, duplicates and reorders no job during a deploy and a rollback', async () => {
  const oldApp = await createApp('1025ff6', 'programs');
  const newApp = await createApp('current', 'programs');
  await db.createCollection('changes');

  const old = await start(oldApp, 'old');
  await ranJobsOf('old', 'old');
  const current = await start(newApp, 'new');
  await Promise.all([ranJobsOf('new', 'old'), ranJobsOf('old', 'new'), moreChanges(150)]);
  await stop(old);
  expect(await db.collection('job_meta').findOne()).toMatchObject({ format: DATA_FORMAT });

  const rollback = await start(oldApp, 'rollback');
  await Promise.all([ranJobsOf('new', 'rollback'), ranJobsOf('rollback', 'new'), moreChanges(150)]);
  await stop(current);
  rollback.process.kill('SIGUSR2');
  await rollback.waitForOutput('stopped enqueuing');
  await waitFor(
    'an empty queue',
    async () => (await db.collection('jobs').findOne({ target: { $in: TARGETS } })) === null,
    60_000,
  );
  await stop(rollback);

  const committed: Record<string, number[]> = {};
  for (const { key, version } of await db.collection('changes').find().sort({ version: 1 }).toArray()) {
    for (const target of TARGETS) (committed[`${target} ${key}`] ??= []).push(version);
  }
  const ran = (await ledger.find().toArray()).map(({ target, key, runs }) => {
    const versions = runs.map(({ version }) => version);
    // The long lane does not guarantee the order of jobs, so sort their versions before the comparison.
    return [`${target} ${key}`, target.startsWith('long') ? versions.sort((a, b) => a - b) : versions];
  });
  expect(Object.fromEntries(ran)).toEqual(committed);
  const slots = await db.collection('slots').distinct('slot');
  expect(slots.length).toBeGreaterThan(2);
  expect(await db.collection('slots').countDocuments()).toBe(slots.length);
}, 400_000);
