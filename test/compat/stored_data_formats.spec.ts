/**
 * Restores a database dump of each storage format, and checks that all its data is readable and that its jobs have the
 * expected outcomes. After the restore, the tests use only the public API and the admin routes. The tests of one format
 * run in order on one database.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { setTimeout as sleep } from 'node:timers/promises';
import { inTransaction, JobControl, type Job } from '../../src/index.js';
import { DATA_FORMAT } from '../../src/jobs/store/jobs.schema.js';
import { testDatabase } from '../../src/testing/test_database.js';
import { waitFor } from '../support/wait_for.js';
import { startDumpApp, type DumpApp } from './support/app_for_dump_tests.js';
import { HOUR, restoreDump } from './support/read_and_restore_dumps.js';
import type { Json } from './support/untyped_json.js';

const FORMATS = Array.from({ length: DATA_FORMAT }, (_, index) => index + 1);
const JOB_FIELDS = `status target lane code key version payload dedupe_key headers actor trace_id priority attempts crashes
  last_error history first_failure progress run_at next_run_at closed_at expire_at created_at`;
const SCHEDULE_FIELDS = 'cron timezone enabled disabled cron_override override_timezone missed_slot_policy last_run_at';

const pick = (from: Json, fields: string) =>
  Object.fromEntries(
    fields
      .split(/\s+/)
      .filter((field) => field in from)
      .map((field) => [field, from[field]]),
  );
const sum = (numbers: number[]) => numbers.reduce((total, each) => total + each, 0);
const sorted = (list: Json[], field: string) => list.map((each) => String(each[field])).sort();

describe.each(FORMATS)('a database of format %i', (format) => {
  const database = testDatabase();
  let stored: (collection: string) => Json[];
  let pod: DumpApp;
  const idOf = (tag: string) => stored('jobs').find((job) => job.payload.tag === tag)._id;
  const jobOf = (tag: string) => pod.get(`/jobs/${idOf(tag)}`);

  beforeAll(async () => {
    const client = await mongoose.mongo.MongoClient.connect(database.uri);
    const { collections } = await restoreDump(client.db(), format);
    stored = (name) => JSON.parse(JSON.stringify(collections[name]!.documents));
    await client.close();
  });
  afterAll(() => database.drop());

  describe('without workers', () => {
    beforeAll(async () => void (pod = await startDumpApp(database.uri, { workers: 'off' })));
    afterAll(async () => {
      // Enqueue new jobs. The later tests, which run with workers, check that these jobs wait behind the restored jobs.
      await pod.add('fast', 'ordered 4', { key: 'ordered', version: 4 });
      await pod.add('fast', 'new behind retrying', { key: 'held', version: 3 });
      await pod.add('limited', 'new without ticket');
      if (format >= 2) await pod.add('blocking', 'new blocked', { key: 'account', version: 3 });
      await pod.app.close();
    });

    it.each(['PENDING', 'RUNNING', 'DEAD', 'DONE'])('lists, counts and shows all %s jobs', async (status) => {
      const jobs = stored('jobs').filter((job) => job.status === status);
      expect(sorted(await pod.list(`/jobs?status=${status}`), '_id')).toEqual(sorted(jobs, '_id'));
      expect((await pod.get('/jobs/stats')).statuses[status].count).toBe(jobs.length);
      for (const job of jobs) expect(await pod.get(`/jobs/${job._id}`)).toMatchObject(pick(job, JOB_FIELDS));
    });

    it('serves the other read routes', async () => {
      for (const path of ['partitions', 'pods', 'targets', 'jobs/running'])
        expect(await pod.list(`/${path}`)).not.toEqual([]);
      const reasons = Object.values<Json>((await pod.get('/jobs/wait_reasons')).reasons);
      expect(sum(reasons.map(({ count }) => count))).toBe(
        stored('jobs').filter((job) => job.status === 'PENDING').length,
      );
      expect((await pod.get('/schedules/hourly/preview')).slots).toHaveLength(10);
    });

    it('counts DEAD jobs in their groups and in the overview', async () => {
      const dead = stored('jobs').filter((job) => job.status === 'DEAD').length;
      expect(sum((await pod.list('/jobs/dead/groups')).map((group) => group.count.count))).toBe(dead);
      expect(sum((await pod.get('/overview')).targets.map((target: Json) => target.dead.count))).toBe(dead);
    });

    it('finds waiting, DEAD and DONE jobs by key', async () => {
      for (const [key, tag] of Object.entries({ plain: 'fast due', 'order-3': 'dead answered', 'order-1': 'done' })) {
        expect(await pod.list(`/search?q=${key}`)).toMatchObject([{ _id: idOf(tag) }]);
      }
    });

    it('finds jobs through JobControl', async () => {
      const control = pod.app.get(JobControl);
      expect((await control.find('fast', ['order 2'])).get('order 2')?.state).toBe('waiting');
      expect((await control.find('dying_long', ['order 4'])).get('order 4')?.state).toBe('dead');
    });

    it('keeps the actor and reason of cancel requests and pauses', async () => {
      expect((await jobOf('cancelling')).cancel_requested).toMatchObject({ actor: 'operator', reason: 'on purpose' });
      expect(await pod.get('/targets/paused')).toMatchObject({
        state: 'paused',
        paused_by: 'admin',
        actor: 'operator',
        reason: 'maintenance',
      });
      expect(await pod.get('/targets/away')).toMatchObject({ state: 'paused', paused_by: 'engine' });
    });

    it('keeps the settings, next slot and runs of schedules', async () => {
      for (const schedule of stored('schedules')) {
        const path = `/schedules/${encodeURIComponent(schedule.code)}`;
        expect(await pod.get(path)).toMatchObject(
          pick(schedule, `${SCHEDULE_FIELDS} ${schedule.enabled ? 'next_run_at' : ''}`),
        );
        expect(sorted(await pod.list(`${path}/runs`), 'slot')).toEqual(sorted(schedule.runs ?? [], 'slot'));
      }
      const { last_run } = stored('schedules').find(({ code }) => code === 'late');
      expect((await pod.get('/schedules/late')).last_run.started_at).toBe(last_run.started_at ?? last_run.at);
    });

    it('keeps the audit log', async () => {
      const audit = await pod.list('/audit');
      for (const entry of stored('job_audit')) expect(audit).toContainEqual(expect.objectContaining(entry));
    });

    it('rejects the dedupe keys of DONE, waiting and DEAD jobs, per target', async () => {
      for (const [target, dedupe_key] of Object.entries({ kept: 'order 1', fast: 'order 2', dying_long: 'order 4' })) {
        const add = () => pod.add(target, 'duplicate', { dedupe_key });
        expect([await add(), await inTransaction(pod.connection, add)]).toMatchObject([
          { inserted: false },
          { inserted: false },
        ]);
      }
      expect(await pod.add('long', 'other target', { dedupe_key: 'order 1' })).toMatchObject({ inserted: true });
    });

    it('continues the version counter', async () => expect(await pod.nextVersion('ordered')).toBe(4));

    if (format >= 2) {
      it('keeps the run history', async () => {
        const from = new Date(Date.now() - 5 * HOUR).toISOString();
        const points = await pod.list(`/stats/history?target=kept&step=hour&from=${from}`);
        expect(sum(points.map((point) => point.succeeded ?? 0))).toBe(1);
      });

      it('merges a new trigger into the debounced job', async () => {
        const dedupe = { key: 'customer', while: 'waiting' } as const;
        expect(await pod.add('long', 'debounced', { dedupe }, { n: 3 })).toMatchObject({ inserted: false });
      });
    }
  });

  describe('with workers', () => {
    const runs: Job<Json>[] = [];
    const slots: { code: string; slot: Date }[] = [];
    const ends: Record<string, string> = {};
    let began: number;

    const runOf = (tag: string) => runs.find((run) => run.payload.tag === tag);
    const ran = (...tags: string[]) => runs.map((run) => run.payload.tag).filter((tag) => tags.includes(tag));
    const slotsOf = (code: string) => slots.filter((each) => each.code === code).map((each) => each.slot);
    const removed = (id: string) =>
      waitFor(`${id} is removed`, async () => !(await pod.list('/jobs')).some((job) => job._id === id));
    const admin = (action: string, tag: string) => () => pod.post(`/jobs/${idOf(tag)}/${action}`);

    async function expectRuns(...tags: string[]) {
      await waitFor(tags.join(), () => ran(...tags).length >= tags.length);
      expect(ran(...tags)).toEqual(tags);
    }

    async function expectReleasedBy(action: () => Promise<unknown>, ...tags: string[]) {
      expect(ran(...tags)).toEqual([]);
      await action();
      await expectRuns(...tags);
    }

    beforeAll(async () => {
      began = Date.now();
      const quick = {
        fast_lane: { idle_poll_ms: [200] },
        long_lane: { idle_poll_ms: [200], sweep_ms: 500 },
        lease: { heartbeat_ms: 500 },
      };
      pod = await startDumpApp(database.uri, quick, {
        onJob: (job) => runs.push(job),
        onSlot: (code, { slot }) => slots.push({ code, slot }),
        onEnd: async (job, { why }) => (ends[job.payload.tag] = why),
      });
    });
    afterAll(() => pod.app.close());

    it('passes a due job to its handler as it was enqueued', async () => {
      await expectRuns('fast due');
      expect(runOf('fast due')).toMatchObject({
        id: idOf('fast due'),
        code: 'created',
        key: 'plain',
        dedupe_key: 'order 2',
        headers: { tenant: 't1' },
        actor: { id: 'user-1' },
        trace_id: 'trace-1',
        attempts: 0,
        payload: { text: 'größer ก 😀', deep: [{ 'a.b': null, n: 1.5, big: 2 ** 40 }] },
      });
    });

    it('runs the jobs of a key in version order', () => expectRuns('ordered 1', 'ordered 2', 'ordered 3', 'ordered 4'));

    it('runs the long lane by priority', () => expectRuns('priority 3', 'priority 2', 'priority 1'));

    it.each(['in flight again', 'running'])('repeats the interrupted at-least-once job "%s"', async (tag) => {
      await expectRuns(tag);
      expect(runOf(tag)).toMatchObject({ crashes: 1, attempts: 0 });
    });

    it.each([
      ['in flight once', 'taken_over'],
      ['running once', 'lease_expired'],
    ])('makes the interrupted at-most-once job "%s" DEAD', async (tag, cause) => {
      await waitFor('DEAD', async () => (await jobOf(tag)).status === 'DEAD');
      expect([(await jobOf(tag)).death.class, ends[tag]]).toEqual([cause, 'pod_died']);
    });

    it.each(['behind in flight', 'behind running'])('runs "%s"', (tag) => expectRuns(tag));

    it('removes the job that was being cancelled', async () => {
      await removed(idOf('cancelling'));
      expect(ends['cancelling']).toBe('cancelled');
    });

    it('probes the unreachable target and resumes it', async () => {
      await expectRuns('target away');
      await waitFor('an open target', async () => (await pod.get('/targets/away')).state === 'open');
    });

    it.each([
      ['hourly', 0],
      ['overridden', 30],
    ])('runs only the newest missed slot of "%s"', async (code, minute) => {
      await waitFor('a slot', () => slotsOf(code).length > 0);
      expect(slotsOf(code).filter((slot) => slot.getUTCMinutes() !== minute || slot.getTime() <= began - HOUR)).toEqual(
        [],
      );
    });

    it('repeats the interrupted slot', async () => {
      const { slot } = stored('jobs').find((job) => job.code === 'killed' && job.status === 'RUNNING').payload;
      await waitFor(slot, () => slotsOf('killed').some((each) => each.toISOString() === slot));
    });

    it('still counts the used tickets of a rate limit', async () => {
      await sleep(2_000); // ten poll intervals: long enough for the jobs to start if the rate limit were ignored
      expect(ran('no ticket', 'new without ticket')).toEqual([]);
    });

    it('lists the blocked keys', async () => {
      expect(sorted(await pod.list('/jobs/blocked'), 'key')).toEqual(
        expect.arrayContaining(format >= 2 ? ['held', 'account'] : ['held']),
      );
    });

    if (format >= 2) {
      it('runs the debounced job once, with the last payload', async () => {
        await expectRuns('debounced');
        expect(runOf('debounced')!.payload.n).toBe(3);
      });

      it('removes a job that is past its start_before', async () => {
        await removed(idOf('too late'));
        expect(ends['too late']).toBe('too_late');
      });

      it.each(['postponed', 'tenant running', 'tenant waiting'])('runs "%s"', (tag) => expectRuns(tag));

      it('runs the dynamic schedule', async () => {
        await waitFor('its slot', () => runOf('from data') !== undefined);
        expect(runOf('from data')!.headers['schedule']).toBe('customer 17');
      });

      it('blocks a key until its DEAD job is retried', () =>
        expectReleasedBy(admin('retry', 'blocker'), 'blocker', 'blocked', 'new blocked'));
    }

    it.each(['fast', 'long'])('delays a %s job until it is rescheduled', (lane) =>
      expectReleasedBy(
        () => pod.app.get(JobControl).reschedule(lane, `${lane} tomorrow`, { delay_ms: 0 }),
        `${lane} tomorrow`,
      ),
    );

    it('blocks a key during a backoff', () =>
      expectReleasedBy(admin('run_now', 'retrying'), 'retrying', 'behind retrying', 'new behind retrying'));

    it('keeps the backoff and attempts of a long job', async () => {
      await expectReleasedBy(admin('run_now', 'retrying long'), 'retrying long');
      expect(runOf('retrying long')!.attempts).toBe(1);
    });

    it("keeps an admin's pause until the resume", () =>
      expectReleasedBy(() => pod.post('/targets/paused/resume'), 'target paused'));

    it('retries a DEAD job', () => expectReleasedBy(admin('retry', 'dead long'), 'dead long'));

    it('leaves a job that may have arrived out of a bulk retry', async () => {
      expect(await pod.post('/jobs/bulk/retry', { filter: { target: 'dying' } })).toMatchObject({
        changed: 2,
        left_out: { count: 1 },
      });
      await Promise.all([expectRuns('dead answered'), expectRuns('dead rejected')]);
    });

    it('keeps a schedule disabled until it is enabled', async () => {
      expect(slotsOf('disabled')).toEqual([]);
      await pod.post('/schedules/disabled/enable');
      await waitFor('a slot', () => slotsOf('disabled').length > 0);
    });

    it('skips a slot that is an hour late', async () => {
      await pod.post('/targets/schedule%3Alate/resume');
      for (const job of stored('jobs')) if (job.code === 'late') await removed(job._id);
      expect(slotsOf('late').filter((slot) => slot.getTime() < began - HOUR / 2)).toEqual([]);
    });

    it('ran no job twice, and no job that was finished or had an unknown outcome', () => {
      expect(new Set(runs.map(({ id }) => id)).size).toBe(runs.length);
      expect(new Set(slots.map((slot) => JSON.stringify(slot))).size).toBe(slots.length);
      expect(
        ran('done', 'duplicate', 'dead unknown', 'in flight once', 'running once', 'cancelling', 'too late'),
      ).toEqual([]);
    });

    it('leaves only the expected jobs, and reports no error', async () => {
      for (const { id } of runs) await removed(id);
      const statuses = new Map((await pod.list('/jobs')).map((job) => [job._id, job.status]));
      const left = stored('jobs').filter((job) => statuses.has(job._id));
      expect(left.map((job) => `${statuses.get(job._id)} ${job.payload.tag ?? job.code}`).sort()).toEqual([
        'DEAD dead unknown',
        'DEAD in flight once',
        'DEAD running once',
        'DONE done',
        'PENDING no ticket',
      ]);
      expect(pod.events.filter(({ type }) => /_failed$|_broken$/.test(type))).toEqual([]);
    });
  });
});
