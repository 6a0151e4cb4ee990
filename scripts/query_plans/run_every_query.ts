// Exercises every engine feature, so that each database query is sent at least once. When you add a query to the
// engine, add a step here that triggers it.
import { getConnectionToken } from '@nestjs/mongoose';
import { Types, type Connection } from 'mongoose';
import { JobsMetrics, MetricsModule } from '../../src/entries/metrics.js';
import { SchedulesModule, SchedulesService } from '../../src/entries/schedules.js';
import * as sidelane from '../../src/index.js';
import { prepareDatabase } from '../../src/jobs/prepare_database.js';
import { LaneChange } from '../../src/jobs/admission/move_jobs_between_lanes.js';
import { JobsEvents } from '../../src/jobs/jobs.events.js';
import { RetentionWorker } from '../../src/jobs/pod/retention.worker.js';
import {
  revertToFastLane,
  moveJobsToFastLane,
  findLocked,
  readOrderingFields,
  moveSliceToLongLane,
} from '../../src/jobs/store/move_jobs_between_lanes.store.js';
import { claimEach, findSlotHolders, expireClaimsAt } from '../../src/jobs/store/long_lane.store.js';
import { freeRateTickets } from '../../src/jobs/store/rate_limit.store.js';
import { trimDead } from '../../src/jobs/store/retention.store.js';
import { readChangeTokens } from '../../src/admin/store/change_feed.store.js';
import { findPodsWithTarget, SCHEDULES_COLLECTIONS } from '../../src/schedules/schedules.store.js';
import { SchedulesTick } from '../../src/schedules/poll_due_schedules.js';
import { AdminApp } from '../../test/support/admin_app.js';
import type { TestDatabase } from '../../test/support/test_pod.js';
import { provideSchedules, SlotRecorder } from '../../test/support/in_process_schedule_pod.js';
import { recordCommands, type Command } from '../bench/capture_query_plans.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
/** Used as `batch_size` and as `count_limit`. The value is small, so a few jobs are enough to need a second page. */
const SMALL_LIMIT = 2;
const OPTIONS = {
  partitions: 4,
  fast_lane: { batch_size: SMALL_LIMIT },
  pause: { probe_ms: 10 },
  admin: { count_limit: SMALL_LIMIT },
} as const;

/**
 * Runs the application and appends its database commands to `sent`. `external` is a second connection, used for setup
 * and to simulate writes by other pods.
 */
export async function runApplication(database: TestDatabase, external: Connection, sent: Command[]): Promise<void> {
  const stop = recordCommands(external, sent);
  await prepareDatabase(external, { ...sidelane.JOBS_DEFAULTS, partitions: OPTIONS.partitions }, new JobsEvents());
  stop();
  // Store an outdated definition of the schedule, so that startup has to update it.
  const outdated = { code: 'daily', cron: '1 1 * * *', timezone: 'UTC', enabled: true };
  await external.collection('schedules').insertOne(outdated);

  /**
   * A job handler that runs the steps listed in the job's payload. The step `lose` simulates another pod taking over
   * the job's claim. The step `wait` advances the clock by a minute.
   */
  const handler = async ({ payload, dedupe_key }: sidelane.Job, ctx?: sidelane.JobContext): Promise<void> => {
    const steps: Record<string, () => unknown> = {
      fail: () => Promise.reject(new Error('no')),
      reject: () => Promise.reject(new sidelane.JobRejected('never')),
      reach_nothing: () => Promise.reject(new sidelane.TargetUnreachable('down')),
      complete: () => ctx!.complete(async () => undefined),
      progress: () => ctx!.progress(50),
      lose: () => external.collection('jobs').updateOne({ dedupe_key }, { $set: { claim_token: 'another' } }),
      wait: () => {
        admin.clock.advance(MINUTE);
        return admin.pod.claimRenewal.poll();
      },
    };
    for (const step of (payload as { steps?: string[] }).steps ?? []) await steps[step]!();
  };
  const slots = new SlotRecorder();
  const admin: AdminApp = await AdminApp.start(database, {
    jobs: OPTIONS,
    imports: [SchedulesModule.forRoot(), MetricsModule.forRoot()],
    providers: [
      provideSchedules([
        slots.declaration('hourly', '0 * * * *', { missed_slot_policy: 'skip' }),
        slots.declaration('daily', '0 1 * * *', { missed_slot_policy: 'run_once' }),
      ]),
    ],
    targets: [
      { name: 'orders:ship', lane: 'fast', handler, delivery_mode: 'at_least_once' },
      { name: 'orders:once', lane: 'fast', handler, keep_done_ms: 1, keep_dead_ms: 1, on_end: async () => undefined },
      { name: 'orders:strict', lane: 'fast', handler, after_dead: 'block' },
      { name: 'reports:build', lane: 'long', handler, rate_limit: { key: () => 'k', limit: 50, window_ms: 1_000 } },
      { name: 'reports:alone', lane: 'long', handler, exclusive: true },
      {
        name: 'reports:per_tenant',
        lane: 'long',
        handler,
        concurrency: SMALL_LIMIT,
        exclusive: true,
        running_per: 'key',
      },
    ],
    setUp: (app) => void recordCommands(app.get<Connection>(getConnectionToken()), sent),
  });
  await exerciseFastLane(admin);
  await exerciseLongLane(admin);
  await exercisePauses(admin);
  const schedules = admin.app.get(SchedulesService);
  const weekly = { target: 'reports:build', name: 'a', cron: '0 1 * * *', timezone: 'UTC', payload: {} };
  for (const cron of [weekly.cron, '0 1 * * 1-7']) await schedules.set({ ...weekly, cron });
  await schedules.set({ ...weekly, name: 'b' });
  await schedules.remove({ target: 'reports:build', name: 'b' });
  const day = 24 * HOUR;
  await advanceTime(admin, day + HOUR - (admin.clock.now().getTime() % day));
  await admin.app.get(SchedulesTick).tickOnce(); // the scheduler finds both schedules due
  // The first `tickOnce()` call read all schedules. The second call reads only the schedules that are due soon.
  await admin.app.get(SchedulesTick).tickOnce();
  await advanceTime(admin, day);
  // This time, the scheduler checks whether the job that it enqueued a day ago is still waiting.
  await admin.app.get(SchedulesTick).tickOnce();
  await advanceTime(admin, 2 * MINUTE);
  await admin.pod.drain();
  await exerciseAdminRoutes(admin);
  await exerciseJobControl(admin);
  await admin.app.get(sidelane.EngineHealth).runOnce();
  await admin.app.get(JobsMetrics).text();
  await admin.close();
}

/**
 * Advances the clock and drops the pod's leases. Then sends two heartbeats: the first acquires the leases again, and
 * the second renews them.
 */
async function advanceTime({ pod, clock }: AdminApp, ms: number): Promise<void> {
  clock.advance(ms);
  for (const owned of pod.leases.readable()) pod.leases.lose(owned);
  for (let beat = 0; beat < 2; beat++) await pod.leases.heartbeat();
}

async function exerciseFastLane(admin: AdminApp): Promise<void> {
  const { sideEffect, connection } = admin.pod;
  await sideEffect.enqueue('orders:ship', { steps: ['fail'] }, { key: 'A', dedupe_key: 'alone' });
  await sideEffect.enqueue('orders:ship', {}, { key: 'A', version: 1 });
  await sidelane.inTransaction(connection, async (tx) => {
    const version = await sideEffect.nextVersion('A', tx);
    await sideEffect.enqueue('orders:once', { steps: ['reject'] }, { version, dedupe_key: 'keyed' }, tx);
    const ships = ['one', 'two', 'three'].map((dedupe_key) => ({ target: 'orders:ship', payload: {}, dedupe_key }));
    await sideEffect.enqueueMany(ships, tx);
  });
  const strict = { target: 'orders:strict', key: 'S' };
  await admin.insertMany([{ ...strict, status: 'DEAD', holds_key: true }, strict]);
  await admin.insert({ target: 'orders:nobody_knows' });
  await admin.app.get(sidelane.EngineHealth).runOnce(); // runs the health check while no partition has an owner
  await admin.pod.leases.heartbeat();
  await admin.pod.drain();
  await advanceTime(admin, 2 * MINUTE);
  await admin.pod.drain();
  await admin.app.get(RetentionWorker).runOnce();
}

async function exerciseLongLane(admin: AdminApp): Promise<void> {
  const { sideEffect, sweeper } = admin.pod;
  await admin.insert({ lane: 'long', status: 'RUNNING', code: 'busy', running_code: 'busy' });
  for (const code of ['busy', 'monthly']) await sideEffect.enqueue('reports:alone', {}, { code });
  for (const steps of ['fail', 'reject', 'complete', 'progress wait', 'lose wait', 'lose reject']) {
    await sideEffect.enqueue('reports:build', { steps: steps.split(' ') });
    await admin.pod.drain();
  }
  const ticket = { target: 'reports:build', key: 'k', at: admin.clock.now(), n: 1 };
  await freeRateTickets(admin.pod.collections, ticket);
  const dedupe = { key: 'a', while: 'waiting' } as const;
  for (let i = 0; i < 20; i++)
    await sideEffect.enqueue('reports:per_tenant', {}, { key: 'big', dedupe_key: `big${i}` });
  for (const key of ['a', 'b']) await sideEffect.enqueue('reports:per_tenant', {}, { key, dedupe });
  await admin.pod.drain();
  const at = new Date(0);
  const abandoned = {
    lane: 'long',
    target: 'reports:build',
    status: 'RUNNING',
    claim_token: 't',
    lease_until: at,
  } as const;
  const gone = await admin.insert({ ...abandoned, target: 'reports:gone', running_code: 'yearly' });
  await admin.insertMany([
    abandoned,
    { ...abandoned, target: 'orders:once', started_at: at },
    { ...abandoned, cancel_requested: { at, actor: 'ada', reason: 'no' } },
  ]);
  await expireClaimsAt(admin.pod.collections, [gone], { lease_until: at, interrupted_at: at });
  await claimEach(admin.pod.collections, [gone], { pod: 'a', token: 'a', now: at, until: at, limited: [] });
  await findSlotHolders(admin.pod.collections, ['yearly']);
  await sweeper.sweep();
  // Each of these jobs is in the wrong lane for its target.
  await admin.insertMany([{ lane: 'long' }, { target: 'reports:build' }]);
  await admin.app.get(LaneChange).moveMisplacedJobs();
  await exerciseLaneChange(admin);
}

/** Sends the queries that the engine uses to move locked or in-flight jobs to the other lane. */
async function exerciseLaneChange({ pod }: AdminApp): Promise<void> {
  const slice = { target: 'orders:ship', partition: 0, limit: SMALL_LIMIT, except: [] };
  await findLocked(pod.collections, slice);
  const movedIds = await pod.host.inTransaction(async ({ session }) => {
    const moved = await moveSliceToLongLane(session, pod.host, slice);
    const ids = moved.map(({ _id }) => _id);
    await revertToFastLane(session, pod.host, moved);
    return ids;
  });
  await moveJobsToFastLane(pod.collections, [{ _id: new Types.ObjectId(), target: slice.target }]);
  await readOrderingFields(pod.collections, movedIds);
}

async function exercisePauses(admin: AdminApp): Promise<void> {
  const { lane, pause } = admin.pod;
  const down = { payload: { steps: ['reach_nothing'] }, key: 'B' };
  await advanceTime(admin, HOUR);
  await admin.pod.drain();
  const { _id } = await admin.insert(down);
  await lane.runOnce();
  await admin.post(`/jobs/${_id.toHexString()}/cancel`, {}).expect(200);
  admin.clock.advance(OPTIONS.pause.probe_ms);
  await lane.runOnce(); // the circuit breaker allows a trial run, but the target has no job to send
  await admin.insertMany([down, { key: 'C' }]);
  for (let round = 0; round < 4; round++) {
    await advanceTime(admin, MINUTE);
    await lane.runOnce();
    await pause.refresh();
  }
  // An admin pauses the target while its circuit breaker is open. The pod notices the admin's pause when it tries to
  // start the circuit breaker's trial run.
  pause.reportDown('orders:ship', 'a job', new Error('down'));
  await pause.flush();
  await admin.post('/targets/orders:ship/pause', { reason: 'rest' }).expect(200);
  admin.clock.advance(MINUTE);
  await pause.pass('orders:ship');
  await admin.post('/targets/orders:ship/resume', { reason: 'go on' }).expect(200);
  await pause.refresh();
}

async function exerciseJobControl({ app, pod }: AdminApp): Promise<void> {
  const jobs = app.get(sidelane.JobControl);
  for (const target of ['orders:ship', 'reports:build']) {
    const delay_ms = HOUR;
    const items = ['x', 'y', 'z'].map((key) => ({ target, payload: {}, dedupe_key: `${target} ${key}`, delay_ms }));
    await pod.sideEffect.enqueueMany(items);
    for (const state of ['waiting', 'running'] as const) {
      const { next } = await jobs.list(target, { state, limit: SMALL_LIMIT });
      if (next !== undefined) await jobs.list(target, { state, limit: SMALL_LIMIT * SMALL_LIMIT, after: next });
      await jobs.count(target, state);
    }
    await jobs.find(target, [`${target} x`, 'debounced']);
    await jobs.reschedule(target, `${target} x`, { delay_ms });
    await jobs.retry(target, `${target} y`);
    await jobs.cancel(target, `${target} z`);
  }
}

async function exerciseAdminRoutes(admin: AdminApp): Promise<void> {
  const next_run_at = new Date(admin.clock.now().getTime() + HOUR);
  const jobs = await admin.insertMany([
    ...Array.from({ length: 2 * SMALL_LIMIT }, () => ({ status: 'DEAD' as const, key: 'K' })),
    ...Array.from({ length: 1 + SMALL_LIMIT }, () => ({ key: 'W', next_run_at })),
    { lane: 'long', target: 'reports:build', status: 'RUNNING', claim_token: 'x' },
  ]);
  const ids = jobs.map(({ _id }) => _id.toHexString());
  await admin.insert({ target: 'orders:strict', key: 'K', order_key: 'K' });
  const jobWithHook = await admin.insert({ status: 'DEAD', target: 'orders:once' });
  const filters = [
    '',
    'status=DEAD',
    'status=DEAD&target=orders:ship',
    'key=K',
    'status=PENDING&code=x',
    'status=PENDING&target=orders:ship',
  ];
  const lists =
    `targets targets/orders:ship targets/reports:build partitions pods schedules schedules?target=reports:build
    schedules/daily schedules/daily/runs jobs/stats
    overview jobs/blocked jobs/blocked?target=orders:ship jobs/wait_reasons jobs/dead/groups jobs/running stats/history search?q=K search?q=nothing search?q=${ids[0]}
    audit audit?actor=ada audit?action=job.skip audit?subject=x audit?about=x`.split(/\s+/);
  for (const path of [...filters.map((filter) => `jobs?limit=3&${filter}`), `jobs/${ids[0]}`, ...lists]) {
    await admin.get(`/${path}`).expect(200);
  }
  const ship = { target: 'orders:ship', from: '2020-01-01T00:00:00Z' };
  await admin.pod.history.write();
  await readChangeTokens(admin.pod.host);
  await trimDead(admin.pod.host, 'reports:build', 0);
  await findPodsWithTarget(admin.app.get(SCHEDULES_COLLECTIONS), 'reports:build', admin.clock.now());
  const { body: pods } = await admin.get('/pods').expect(200);
  const pod = encodeURIComponent((pods as { data: { pod: string }[] }).data[0]!.pod);
  const posts: [path: string, body: object, status?: number][] = [
    [`jobs/${ids.at(-3)}/run_now`, {}, 409],
    [`jobs/${ids.at(-4)}/run_now`, {}],
    [`pods/${pod}/quiet`, {}],
    [`pods/${pod}/quiet`, { quiet: false }],
    [`jobs/${ids[0]}/retry`, {}],
    [`jobs/${ids[1]}/skip`, {}],
    [`jobs/${jobWithHook._id.toHexString()}/skip`, {}],
    [`jobs/${ids.at(-2)}/cancel`, {}],
    [`jobs/${ids.at(-1)}/cancel`, {}, 202],
    ['jobs/bulk/retry', { filter: { key: 'K' }, limit: 1, rate_per_s: 1 }],
    ['jobs/bulk/skip', { filter: ship, dry_run: true }],
    ['jobs/bulk/skip', { filter: ship, limit: 1 }], // the limit triggers a count of the remaining jobs
    ['jobs/bulk/skip', { filter: ship }],
    ['jobs/bulk/cancel', { filter: { target: 'orders:ship' }, limit: 1 }],
    ['jobs/bulk/cancel', { filter: { ids: [ids[0]] } }],
    ['jobs/bulk/skip', { filter: { ids: [ids[0]] } }],
    ['targets/orders:unheard_of/pause', { reason: 'rest' }, 404],
    ['targets/orders:ship/pause', { reason: 'rest' }],
    ['targets/orders:ship/resume', { reason: 'on' }],
    ['schedules/daily/disable', {}],
    ['schedules/daily/enable', {}],
  ];
  for (const [path, body, status = 200] of posts) {
    const response = await admin.post(`/${path}`, body);
    if (response.status !== status) throw new Error(`${path}: ${response.status} ${response.text}`);
  }
  const { body: changes } = await admin.get('/audit?action=job.skip').expect(200);
  await admin.get(`/audit/${(changes as { data: { _id: string }[] }).data[0]!._id}/outcome`).expect(200);
}
