/** An admin change and its audit entry are written atomically. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { AdminAudit } from '../../src/admin/services/audit_writer.service.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import { JobsAdminModule } from '../../src/entries/admin.js';
import { JobsAdminService } from '../../src/admin/services/jobs/single_job_actions.service.js';
import { JobsBulkService } from '../../src/admin/services/jobs/bulk_retry_or_skip.service.js';
import { TargetStates } from '../../src/admin/services/status/list_and_pause_targets.service.js';
import type { AuditDoc, JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { AdminApp } from '../support/admin_app.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';

const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

const TARGET = { name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined };
const start = (): Promise<TestPod> =>
  database.pod({}, [TARGET], new FakeClock(), { imports: [JobsAdminModule.forRoot()] });

async function insertDeadJob(pod: TestPod): Promise<string> {
  await pod.sideEffect.enqueue('orders:ship', {});
  const job = (await pod.jobs.findOneAndUpdate(
    { status: 'PENDING' },
    { $set: { status: 'DEAD', closed_at: pod.now() } },
  ))!;
  return job._id.toHexString();
}

it('writes no audit entry if the transaction aborts', async () => {
  const pod = await start();
  const audit = pod.module.get(AdminAudit);
  const work = inTransaction(pod.connection, async (tx) => {
    await audit.record(tx, { actor: 'ada', action: 'job.skip', subject: 'x' });
    await audit.add(tx, audit.newId(), { actor: 'ada', action: 'jobs.skip', subject: 'y', count: 3 });
    throw new Error('changed my mind');
  });
  await expect(work).rejects.toThrow('changed my mind');
  expect(await pod.collections.audit.countDocuments()).toBe(0);
});

it('records the time, actor, action, count and reason', async () => {
  const pod = await start();
  const audit = pod.module.get(AdminAudit);
  const id = audit.newId();
  const change = { actor: 'ada', action: 'jobs.skip', subject: '{}', reason: 'obsolete' };
  await inTransaction(pod.connection, (tx) => audit.record(tx, { actor: 'bob', action: 'job.skip', subject: 'x' }));
  for (const count of [100, 20]) await inTransaction(pod.connection, (tx) => audit.add(tx, id, { ...change, count }));
  const docs = await pod.collections.audit.find({}, { projection: { _id: 0 }, sort: { actor: -1 } }).toArray();
  expect(docs).toEqual([
    { at: pod.now(), actor: 'bob', action: 'job.skip', subject: 'x', count: 1 },
    { at: pod.now(), ...change, count: 120, jobs: [] },
  ]);
});

it('stores a summary of each skipped, retried or cancelled job', async () => {
  const admin = await AdminApp.start(database);
  try {
    const fields = { key: 'DO-7', dedupe_key: 'order:7:3', version: 3, last_error: '422: unknown recipient' };
    const dead = await admin.insert({ ...fields, status: 'DEAD' });
    const retried = await admin.insert({ status: 'DEAD', last_error: 'x'.repeat(2_000) });
    const waiting = await admin.insert({});
    const running = await admin.insert({ status: 'RUNNING', lane: 'long' });
    const postAction = ({ _id }: JobDoc, action: string) => admin.post(`/jobs/${_id.toHexString()}/${action}`);
    await postAction(dead, 'skip').expect(200);
    await postAction(retried, 'retry').expect(200);
    await postAction(waiting, 'cancel').expect(200);
    await postAction(running, 'cancel').expect(202);
    const { body } = await admin.get('/audit').expect(200);
    const summaryOf = ({ _id, target, code, dedupe_key, version, status }: JobDoc) => [
      { _id: _id.toHexString(), target, code, dedupe_key, version, status },
    ];
    expect(body.data.map(({ jobs }: AuditDoc) => jobs)).toEqual([
      summaryOf(running),
      summaryOf(waiting),
      [{ ...summaryOf(retried)[0], last_error: `${'x'.repeat(499)}…` }],
      [{ ...summaryOf(dead)[0], key: 'DO-7', last_error: '422: unknown recipient' }],
    ]);
  } finally {
    await admin.close();
  }
});

it('finds entries by actor, target, or the id or key of a job in a bulk action', async () => {
  const admin = await AdminApp.start(database, {
    targets: [TARGET],
  });
  try {
    const [one, other] = await admin.insertMany([
      { key: 'DO-1', status: 'DEAD' },
      { key: 'DO-2', status: 'DEAD', target: 'mails:send' },
    ]);
    const ids = [one!, other!].map(({ _id }) => _id.toHexString());
    await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
    await admin.post('/jobs/bulk/skip', { filter: { code: 'ship' } }).expect(200);
    const findActions = async (about: string, more = ''): Promise<string[]> => {
      const { body } = await admin.get(`/audit?about=${about}${more}`).expect(200);
      return body.data.map(({ action }: AuditDoc) => action);
    };
    for (const text of ['DO-2', 'mails:send', ...ids]) expect(await findActions(text)).toEqual(['jobs.skip']);
    for (const text of ['ada', 'orders:ship']) expect(await findActions(text)).toEqual(['jobs.skip', 'target.pause']);
    expect(await findActions('orders:ship', '&action=target.pause')).toEqual(['target.pause']);
    expect(await findActions('ada', '&actor=bob')).toEqual([]);
    expect(await findActions('DO-3')).toEqual([]);
    const first = (await admin.get('/audit?about=ada&limit=1').expect(200)).body;
    expect(await findActions('ada', `&cursor=${first.next_cursor}`)).toEqual(['target.pause']);
  } finally {
    await admin.close();
  }
});

it.each(['skip', 'retry'])('records the first 100 jobs of a bulk %s across all its transactions', async (action) => {
  const admin = await AdminApp.start(database);
  try {
    const others = Array.from({ length: 60 }, () => ({ status: 'DEAD' as const }));
    const docs = await admin.insertMany([...others, { status: 'PENDING', code: 'ship' }, ...others, ...others]);
    await admin.post(`/jobs/bulk/${action}`, { filter: { code: 'ship' } }).expect(200);
    const { body } = await admin.get('/audit').expect(200);
    expect(body.data).toHaveLength(1);
    expect(body.data[0]).toMatchObject({ count: 180, subject: '{"code":"ship"}' });
    const dead = docs.filter(({ status }) => status === 'DEAD').slice(0, 100);
    expect(body.data[0].jobs.map(({ _id }: { _id: string }) => _id)).toEqual(dead.map(({ _id }) => _id.toHexString()));
    expect(body.data[0].jobs[0]).toMatchObject({ status: 'DEAD', dedupe_key: dead[0]!.dedupe_key });
  } finally {
    await admin.close();
  }
});

describe('rolls back the change if the audit entry cannot be written', () => {
  const actor = 'ada';
  it.each<[name: string, act: (pod: TestPod, id: string) => Promise<unknown>]>([
    ['retry', (pod, id) => pod.module.get(JobsAdminService).retry({ id, actor })],
    ['skip', (pod, id) => pod.module.get(JobsAdminService).skip({ id, actor })],
    ['bulk retry', (pod, id) => pod.module.get(JobsBulkService).run('retry', { filter: { ids: [id] } }, actor)],
    ['bulk skip', (pod, id) => pod.module.get(JobsBulkService).run('skip', { filter: { ids: [id] } }, actor)],
    ['pause', (pod) => pod.module.get(TargetStates).pause({ target: 'orders:ship', actor, reason: 'r' })],
  ])('%s', async (_, act) => {
    const pod = await start();
    const id = await insertDeadJob(pod);
    const before = await pod.jobs.find().toArray();
    pod.events.length = 0;
    // A temporary unique index makes MongoDB reject every audit write by this actor.
    const blocker = await pod.collections.audit.createIndex({ actor: 1 }, { unique: true });
    await pod.collections.audit.insertOne({ actor } as AuditDoc);
    try {
      await expect(act(pod, id)).rejects.toThrow(/E11000|duplicate/i);
    } finally {
      await pod.collections.audit.dropIndex(blocker);
    }
    expect(await pod.jobs.find().toArray()).toEqual(before);
    expect(await pod.collections.targets.countDocuments()).toBe(0);
    expect(pod.events).toEqual([]);
  });
});
