/** The admin routes for schedules, tested over HTTP with a real guard: responses, errors, audit entries and writes. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { z } from 'zod';
import type { List } from '../../src/admin/contract/index.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { POD, type Pod } from '../../src/jobs/pod/pod_identity.js';
import { JobPostponed } from '../../src/jobs/targets/target_errors.js';
import { SchedulesModule } from '../../src/schedules/schedules.module.js';
import {
  recordRun,
  recordSkip,
  SCHEDULES_COLLECTIONS,
  type SchedulesCollections,
} from '../../src/schedules/schedules.store.js';
import { SchedulesTick } from '../../src/schedules/poll_due_schedules.js';
import { AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
import { provideSchedules, schedulePod, SlotRecorder } from '../support/in_process_schedule_pod.js';

const HOUR = 3_600_000;
const database = new TestDatabase();
const slots = new SlotRecorder();
let admin: AdminApp;
let collections: SchedulesCollections;
let tick: SchedulesTick;

const hoursLater = (hours: number): string => {
  const now = admin.clock.now().getTime();
  return new Date(Math.floor(now / HOUR) * HOUR + hours * HOUR).toISOString();
};
const enable = (code: string) => admin.post(`/schedules/${code}/enable`);
const disable = (code: string) => admin.post(`/schedules/${code}/disable`);
const override = (code: string, body: object) => admin.call('put', `/schedules/${code}/cron_override`, body);
const clearOverride = (code: string) => admin.call('delete', `/schedules/${code}/cron_override`);
const changes = async (): Promise<unknown[]> =>
  (await admin.audit()).map(({ actor, action, subject, count }) => [actor, action, subject, count]);

beforeAll(async () => {
  admin = await AdminApp.start(database, {
    imports: [SchedulesModule.forRoot({ timezone: 'UTC' })],
    providers: [provideSchedules([slots.declaration('hourly', '0 * * * *'), slots.declaration('daily', '0 9 * * *')])],
  });
  collections = admin.app.get<SchedulesCollections>(SCHEDULES_COLLECTIONS);
  tick = admin.app.get(SchedulesTick);
});
beforeEach(async () => {
  await collections.schedules.deleteMany({ code: { $nin: ['hourly', 'daily'] } });
  await collections.schedules.updateMany(
    {},
    {
      $set: { enabled: true, timezone: 'UTC' },
      $unset: { cron_override: '', last_slot_at: '', runs: '', disabled: '' },
    },
  );
  for (const [code, hours] of [
    ['hourly', 1],
    ['daily', 9],
  ] as const) {
    await collections.schedules.updateOne({ code }, { $set: { next_run_at: new Date(hoursLater(hours)) } });
  }
  await admin.pod.jobs.deleteMany({});
  await admin.pod.collections.audit.deleteMany({});
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

describe('GET /schedules', () => {
  it('lists schedules by code and flags orphaned and invalid ones', async () => {
    await collections.schedules.insertOne({
      ...(await collections.schedules.findOne({ code: 'hourly' }, { projection: { _id: 0 } }))!,
      code: 'abandoned',
      target: 'schedule:abandoned',
      cron_override: 'whenever',
    } as never);
    const { body } = await admin.get('/schedules').expect(200);
    const { data } = body as { data: object[] };
    expect(body).toMatchObject({ total: 3, total_at_least: false });
    expect(data).toMatchObject([
      { code: 'abandoned', orphaned: true, error: expect.stringContaining('whenever') },
      { code: 'daily', orphaned: false },
      {
        _id: expect.stringMatching(/^[0-9a-f]{24}$/),
        code: 'hourly',
        cron: '0 * * * *',
        timezone: 'UTC',
        enabled: true,
        missed_slot_policy: 'run_once',
        retry_count: 3,
        next_run_at: hoursLater(1),
        orphaned: false,
      },
    ]);
    expect(data[2]).not.toHaveProperty('error');
  });

  it('returns running_since and the slots of the next day, but no slots for a disabled schedule', async () => {
    await disable('daily');
    await admin.insert({
      target: 'schedule:hourly',
      lane: 'long',
      status: 'RUNNING',
      running_code: 'hourly',
      started_at: admin.clock.now(),
    });
    const { body } = await admin.get('/schedules').expect(200);
    const [daily, hourly] = (body as { data: { next_slots: string[] }[] }).data;
    expect(daily).toMatchObject({ code: 'daily', next_slots: [] });
    expect(hourly!.next_slots).toEqual(Array.from({ length: 24 }, (_, hour) => hoursLater(hour + 1)));
    expect(hourly).toMatchObject({ running_since: admin.clock.now().toISOString() });
  });
});

describe('GET /schedules/:code', () => {
  it('returns a dynamic schedule, which the default list omits', async () => {
    const doc = await collections.schedules.findOne({ code: 'hourly' }, { projection: { _id: 0 } });
    const dynamic = { code: 'mails:send/customer 17', target: 'mails:send', name: 'customer 17', payload: { n: 1 } };
    await collections.schedules.insertOne({ ...doc!, ...dynamic } as never);
    expect((await admin.get('/schedules').expect(200)).body.total).toBe(2);
    const { body } = await admin.get(`/schedules/${encodeURIComponent(dynamic.code)}`).expect(200);
    expect(body).toMatchObject({ code: dynamic.code, name: 'customer 17', next_run_at: hoursLater(1) });
    expect(body).not.toHaveProperty('payload');
    await admin.get('/schedules/none').expect(404);
  });
});

describe('GET /schedules?target=', () => {
  it('paginates the dynamic schedules of a target by code, without payloads', async () => {
    const template = (await collections.schedules.findOne({ code: 'hourly' }, { projection: { _id: 0 } }))!;
    const names = ['a', 'b', 'c'];
    const docs = [...names.map((name) => ({ target: 'mail:send', name })), { target: 'mail:send/x', name: 'd' }];
    await collections.schedules.insertMany(
      docs.map(({ target, name }) => ({ ...template, code: `${target}/${name}`, target, name, payload: 1 })) as never,
    );
    const page = async (more = '') =>
      (await admin.get(`/schedules?target=mail:send&limit=2${more}`).expect(200)).body as List<object>;
    const first = await page();
    const second = await page(`&cursor=${first.next_cursor}`);
    expect([...first.data, ...second.data]).toMatchObject(names.map((name) => ({ name, orphaned: true })));
    expect(first.data[0]).not.toHaveProperty('payload');
    expect(second).not.toHaveProperty('next_cursor');
    const other = await admin.get(`/schedules?target=mail:read&cursor=${first.next_cursor}`).expect(400);
    expect(other.body).toMatchObject({ code: 'invalid_cursor' });
  });
});

describe('GET /schedules/:code/runs', () => {
  it('returns recent runs newest first, and who disabled the schedule', async () => {
    const slot = (hour: number): Date => new Date(hoursLater(hour));
    const run = { started_at: slot(-3), ms: 5, attempts: 1 };
    await recordRun(collections, 'hourly', { ...run, slot: slot(-3), result: 'success' });
    await recordRun(collections, 'hourly', { ...run, slot: slot(-1), result: 'failure', error: '$no: disk full' });
    await recordSkip(collections, 'hourly', slot(-2), 'late');
    await admin.post('/schedules/hourly/disable', { reason: 'no disk' }).expect(200);
    const { body } = await admin.get('/schedules/hourly/runs').expect(200);
    expect(body).toMatchObject({
      code: 'hourly',
      data: [
        { slot: hoursLater(-1), result: 'failure', error: '$no: disk full', attempts: 1 },
        { slot: hoursLater(-2), result: 'skipped', skip_reason: 'late' },
        { slot: hoursLater(-3), result: 'success', ms: 5 },
      ],
      last_success_at: hoursLater(-3),
      disabled: { actor: 'ada', reason: 'no disk' },
    });
    await enable('hourly');
    expect((await admin.get('/schedules/hourly/runs')).body).not.toHaveProperty('disabled');
  });

  it('returns 404 for an unknown schedule', async () => {
    await admin.get('/schedules/none/runs').expect(404);
  });
});

describe('POST /schedules/:code/disable and enable', () => {
  it('stop and restart a schedule without running the missed slots', async () => {
    const off = await disable('hourly').expect(200);
    expect(off.body).toMatchObject({ code: 'hourly', enabled: false });
    admin.clock.advance(5 * HOUR);
    await tick.tickOnce();
    expect(await admin.pod.jobs.countDocuments({ code: 'hourly' })).toBe(0);
    const on = await enable('hourly').expect(200);
    expect(on.body).toMatchObject({ enabled: true, next_run_at: hoursLater(1) });
    expect(await changes()).toEqual([
      ['ada', 'schedule.disable', 'hourly', 1],
      ['ada', 'schedule.enable', 'hourly', 1],
    ]);
  });

  it('change and audit nothing if the schedule is already in that state', async () => {
    await disable('daily');
    await disable('daily').expect(200);
    const due = new Date(admin.clock.now().getTime() - 1000);
    await collections.schedules.updateOne({ code: 'hourly' }, { $set: { next_run_at: due } });
    const { body } = await enable('hourly').expect(200);
    expect(body.next_run_at).toBe(due.toISOString());
    expect(await changes()).toEqual([['ada', 'schedule.disable', 'daily', 1]]);
  });

  it('return invalid_cron and leave the schedule disabled if its expression is invalid', async () => {
    await collections.schedules.updateOne({ code: 'hourly' }, { $set: { enabled: false, cron_override: 'whenever' } });
    const { body } = await enable('hourly').expect(400);
    expect(body).toMatchObject({ statusCode: 400, code: 'invalid_cron' });
    expect(await collections.schedules.findOne({ code: 'hourly' })).toMatchObject({ enabled: false });
    expect(await changes()).toEqual([]);
  });

  it('make one change and one audit entry for 20 concurrent requests', async () => {
    const responses = await Promise.all(Array.from({ length: 20 }, () => disable('hourly')));
    const succeeded = responses.filter(({ status }) => status === 200);
    expect(succeeded.length).toBeGreaterThan(0);
    expect(succeeded.every(({ body }) => (body as { enabled: boolean }).enabled === false)).toBe(true);
    expect(responses.filter(({ status }) => ![200, 409].includes(status))).toEqual([]);
    expect(await changes()).toHaveLength(1);
  });
});

describe('PUT and DELETE /schedules/:code/cron_override', () => {
  it('update the next slot when the override is set and cleared', async () => {
    const set = await override('hourly', { cron_override: '30 */6 * * *' }).expect(200);
    const next = new Date(set.body.next_run_at as string);
    expect([next.getUTCHours() % 6, next.getUTCMinutes()]).toEqual([0, 30]);
    expect(set.body).toMatchObject({ cron: '0 * * * *', cron_override: '30 */6 * * *' });
    const cleared = await clearOverride('hourly').expect(200);
    expect(cleared.body).toMatchObject({ next_run_at: hoursLater(1) });
    expect(cleared.body).not.toHaveProperty('cron_override');
    expect(await changes()).toEqual([
      ['ada', 'schedule.override', 'hourly', 1],
      ['ada', 'schedule.clear_override', 'hourly', 1],
    ]);
  });

  it('change nothing if there is no override to clear', async () => {
    await clearOverride('hourly').expect(200);
    expect(await changes()).toEqual([]);
  });

  it('evaluate the override in the time zone of the schedule', async () => {
    await collections.schedules.updateOne({ code: 'hourly' }, { $set: { timezone: '+07:00' } });
    const { body } = await override('hourly', { cron_override: '0 12 * * *' }).expect(200);
    expect(new Date(body.next_run_at as string).getUTCHours()).toBe(5);
  });

  it.each(['', '   ', '* * * *', '61 * * * *', '@daily', '0 0 30 2 *', 'a\0b * * * *', 'x'.repeat(10_000)])(
    'return 400 invalid_cron for the expression %j and write nothing',
    async (cron_override) => {
      const { body } = await override('hourly', { cron_override }).expect(400);
      expect(body).toMatchObject({ statusCode: 400, code: 'invalid_cron', message: [expect.any(String)] });
      expect(await collections.schedules.findOne({ code: 'hourly' })).not.toHaveProperty('cron_override');
      expect(await changes()).toEqual([]);
    },
  );

  it.each([
    [{}],
    [{ cron_override: null }],
    [{ cron_override: 5 }],
    [{ cron_override: { $ne: '' } }],
    [{ cron_override: ['* * * * *'] }],
    [{ cron_override: '0 * * * *', enabled: false }],
  ])('return 400 for the body %j without querying the database', async (body) => {
    const commands = await admin.pod.commandsOf(async () => {
      const response = await override('hourly', body).expect(400);
      expect(response.body).toMatchObject({ statusCode: 400, code: 'invalid_input' });
    });
    expect(commands).toEqual([]);
  });
});

describe('POST /schedules/:code/run_now', () => {
  it('enqueues and audits one extra job, even if the schedule is disabled', async () => {
    await disable('hourly');
    const { body } = await admin.post('/schedules/hourly/run_now').expect(200);
    expect(body).toEqual({
      code: 'hourly',
      slot: admin.clock.now().toISOString(),
      dedupe_key: expect.stringMatching(/^hourly:now:/),
    });
    expect(await admin.pod.jobs.find().toArray()).toMatchObject([
      { target: 'schedule:hourly', dedupe_key: body.dedupe_key, payload: { run_now: true } },
    ]);
    expect((await changes()).at(-1)).toEqual(['ada', 'schedule.run_now', 'hourly', 1]);
    const before = slots.runs.length;
    admin.clock.advance(10 * 60_000);
    await admin.pod.drain();
    expect(slots.runs.length - before).toBe(1);
  });

  it('clears a schedule_failed issue if it succeeds, and raises none if it fails', async () => {
    const readIssueKinds = async (): Promise<string[]> => {
      admin.clock.advance(15_000);
      const { body } = await admin.get('/overview').expect(200);
      const issues = (body.needs as { kind: string; code?: string }[]).filter(({ code }) => code === 'hourly');
      return issues.map(({ kind }) => kind);
    };
    const recordResult = (hour: number, result: 'success' | 'failure', run_now?: true): Promise<void> => {
      const slot = new Date(hoursLater(hour));
      return recordRun(collections, 'hourly', { slot, started_at: slot, ms: 5, attempts: 9, result, run_now });
    };
    await recordResult(-5, 'failure', true);
    expect(await readIssueKinds()).toEqual([]);
    await recordResult(-4, 'failure');
    await recordResult(-3, 'failure', true);
    expect(await readIssueKinds()).toEqual(['schedule_failed']);
    await recordResult(-2, 'success', true);
    expect(await readIssueKinds()).toEqual([]);
    await recordResult(-1, 'failure');
    expect(await readIssueKinds()).toEqual(['schedule_failed']);
  });

  it('is not suggested by the overview for a postponed slot', async () => {
    slots.work = () => {
      throw new JobPostponed({ delay_ms: HOUR });
    };
    const other = await schedulePod(database, {
      clock: admin.clock,
      declare: [slots.declaration('patient', '0 * * * *', { retry_count: 1 })],
    });
    admin.clock.advance(HOUR);
    await other.pod.leases.heartbeat();
    await other.tick.tickOnce();
    await other.pod.drain();
    slots.work = () => undefined;
    const { body } = await admin.get('/overview').expect(200);
    expect((body.needs as object[]).filter((issue) => 'code' in issue && issue.code === 'patient')).toEqual([]);
    await other.pod.close();
  });

  it('works on any pod if some live pod declares the schedule', async () => {
    const other = await schedulePod(database, {
      clock: admin.clock,
      declare: [slots.declaration('monthly', '0 0 1 * *')],
    });
    await other.pod.leases.heartbeat();
    const { body } = await admin.get('/schedules').expect(200);
    expect(body.data).toContainEqual(expect.objectContaining({ code: 'monthly', orphaned: false }));
    await admin.post('/targets/schedule:monthly/pause', { reason: 'r' }).expect(200);
    await admin.post('/targets/schedule:monthly/resume', { reason: 'r' }).expect(200);
    await admin.post('/schedules/monthly/run_now').expect(200);
    await admin.pod.drain();
    // This pod does not declare the schedule, so the job is still waiting.
    expect(await admin.pod.jobs.countDocuments({ status: 'PENDING' })).toBe(1);
    const before = slots.runs.length;
    await other.pod.drain();
    expect(slots.runs.length - before).toBe(1);
    await other.pod.close();
  });

  it('returns 409 for a dynamic schedule whose target is on another pod, and names that pod', async () => {
    const ran: unknown[] = [];
    const schema = z.object({ customer: z.string(), tone: z.string().default('kind') });
    const handler = async ({ payload }: Job): Promise<void> => void ran.push(payload);
    const targets = [{ name: 'reminders:send', schema, handler }];
    const other = await schedulePod(database, { clock: admin.clock, targets });
    await other.pod.leases.heartbeat();
    const code = 'reminders:send/17';
    const payload = { customer: '17' };
    await other.service.set({ target: 'reminders:send', name: '17', cron: '0 8 * * *', payload });
    const path = `/schedules/${encodeURIComponent(code)}/run_now`;
    const { body } = await admin.post(path).expect(409);
    const name = other.pod.module.get<Pod>(POD).id;
    expect(body).toMatchObject({ code: 'other_pod', message: [expect.stringContaining(name)] });
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
    expect(await changes()).toEqual([]);
    await expect(admin.pod.sideEffect.enqueue('reminders:send', {})).rejects.toMatchObject({ code: 'unknown_target' });
    await other.admin.runNow(code, 'ada');
    expect(await admin.pod.jobs.find().toArray()).toMatchObject([{ lane: 'fast', payload: { tone: 'kind' } }]);
    await other.pod.close();
  });

  it('returns 404 if no live pod declares the schedule', async () => {
    const doc = await collections.schedules.findOne({ code: 'hourly' }, { projection: { _id: 0 } });
    await collections.schedules.insertOne({ ...doc!, code: 'elsewhere', target: 'schedule:elsewhere' } as never);
    await admin.post('/schedules/elsewhere/run_now').expect(404);
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
    expect(await changes()).toEqual([]);
  });
});

describe('the request body', () => {
  it.each([
    ['post', 'disable', {}, 'schedule.disable', {}],
    ['put', 'cron_override', { cron_override: '5 * * * *' }, 'schedule.override', { detail: '5 * * * *' }],
    ['delete', 'cron_override', {}, 'schedule.clear_override', {}],
    ['post', 'run_now', {}, 'schedule.run_now', {}],
    ['post', 'enable', {}, 'schedule.enable', {}],
  ] as const)('of %s %s is audited with its reason and new value', async (method, path, more, action, kept) => {
    const before = {
      ...(action === 'schedule.enable' && { enabled: false }),
      ...(action === 'schedule.clear_override' && { cron_override: '1 * * * *' }),
    };
    await collections.schedules.updateOne({ code: 'hourly' }, { $set: { timezone: 'UTC', ...before } });
    const response = await admin.call(method, `/schedules/hourly/${path}`, { ...more, reason: 'stock-taking' });
    expect(response.status).toBe(200);
    const doc = { actor: expect.any(String), action, subject: 'hourly', count: 1, reason: 'stock-taking', ...kept };
    expect(await admin.audit()).toEqual([doc]);
  });

  it.each([
    ['post', 'enable', { why: 'x' }],
    ['post', 'disable', { reason: 5 }],
    ['delete', 'cron_override', { reason: '' }],
    ['post', 'run_now', { reason: 'x', slot: '2030-01-01T00:00:00Z' }],
  ] as const)('of %s %s is rejected with 400 if it is invalid (%j)', async (method, path, body) => {
    const { code } = (await admin.call(method, `/schedules/hourly/${path}`, body).expect(400)).body as {
      code: string;
    };
    expect(code).toBe('invalid_input');
    expect(await changes()).toEqual([]);
  });
});

describe('GET /schedules/:code/preview', () => {
  it('returns the next slots, ten by default', async () => {
    const { body } = await admin.get('/schedules/hourly/preview?count=3').expect(200);
    expect(body).toEqual({
      code: 'hourly',
      cron: '0 * * * *',
      timezone: 'UTC',
      slots: [hoursLater(1), hoursLater(2), hoursLater(3)],
    });
    expect((await admin.get('/schedules/hourly/preview')).body.slots).toHaveLength(10);
  });

  it('notes that either the day of month or the weekday may match, and returns the time zone of the override', async () => {
    await override('daily', { cron_override: '0 0 13 * 5' }).expect(200);
    await collections.schedules.updateOne({ code: 'daily' }, { $set: { timezone: '+07:00' } });
    const { body } = await admin.get('/schedules/daily/preview?count=1').expect(200);
    const expectedNote = expect.stringMatching(/a day matches if either does/);
    expect(body).toMatchObject({ cron: '0 0 13 * 5', timezone: 'UTC', note: expectedNote });
  });

  it.each(['0', '-1', '101', '1e9', '', 'x', '1.5'])('returns 400 for count=%s', async (count) => {
    const { body } = await admin.get(`/schedules/hourly/preview?count=${count}`).expect(400);
    expect(body).toMatchObject({ statusCode: 400, code: 'invalid_input' });
  });

  it.each(['count[$gt]=1', 'count=1&count=2', 'limit=5'])('returns 400 for ?%s', async (query) => {
    await admin.get(`/schedules/hourly/preview?${query}`).expect(400);
  });
});

describe('every route', () => {
  it.each([
    ['post', 'enable', undefined],
    ['post', 'disable', undefined],
    ['put', 'cron_override', { cron_override: '0 * * * *' }],
    ['delete', 'cron_override', undefined],
    ['post', 'run_now', undefined],
    ['get', 'preview', undefined],
  ] as const)('%s %s returns 404 for an unknown code', async (method, action, body) => {
    for (const code of ['unknown', '%24ne', 'x%00y', 'a'.repeat(600)]) {
      const response = await admin.call(method, `/schedules/${code}/${action}`, body).expect(404);
      expect(response.body).toMatchObject({ statusCode: 404, code: 'not_found', message: [expect.any(String)] });
    }
    expect(await changes()).toEqual([]);
  });

  it('rolls back the change if the audit write fails', async () => {
    const { audit } = admin.pod.host;
    const insertOne = audit.insertOne.bind(audit);
    audit.insertOne = (() => Promise.reject(new Error('full'))) as typeof audit.insertOne;
    try {
      await disable('hourly').expect(500);
      expect(await collections.schedules.findOne({ code: 'hourly' })).toMatchObject({ enabled: true });
    } finally {
      audit.insertOne = insertOne;
    }
  });
});
