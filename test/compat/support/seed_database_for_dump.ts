/**
 * Creates jobs in every state in the database whose URI is the first argument, then kills its own process. Started by
 * write_database_dump.ts.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { SchedulesService } from '../../../src/entries/schedules.js';
import {
  JobPostponed,
  JobRejected,
  requestContext,
  TargetOutcomeUnknown,
  TargetUnreachable,
  type EnqueueOptions,
} from '../../../src/index.js';
import { waitFor } from '../../support/wait_for.js';
import { DAY, startDumpApp } from './app_for_dump_tests.js';

const MINUTE = 60_000;
const seen = new Set();
const never = new Promise(() => {});
let hangSlot = false;
const pod = await startDumpApp(
  process.argv[2]!,
  { pause: { probe_ms: 10 * MINUTE } },
  {
    onJob({ payload: { tag, does } }, ctx) {
      seen.add(tag);
      if (does === 'fail') throw new Error('answered 500');
      if (does === 'reject') throw new JobRejected('no such card');
      if (does === 'doubt') throw new TargetOutcomeUnknown('no answer', { target_up: true });
      if (does === 'miss') throw new TargetUnreachable('refused');
      if (does === 'postpone') throw new JobPostponed({ delay_ms: 10 * MINUTE });
      if (tag === 'running') ctx.progress(40, 'two of five');
      if (does === 'hang') return never;
    },
    onSlot(code) {
      seen.add(`slot ${code}`);
      if (code !== 'killed' || !hangSlot) return;
      seen.add('slot hangs');
      return never;
    },
  },
);
const { add, get, post } = pod;
const until = (condition: () => boolean | Promise<boolean>) => waitFor(String(condition), condition, 90_000);

async function run(target: string, tag: string, does?: string, options?: EnqueueOptions) {
  await add(target, tag, { code: tag, ...options }, { does });
  await until(() => seen.has(tag));
}

async function idOf(code: string, status: string) {
  const find = () => pod.list(`/jobs?code=${code}&status=${status}`);
  await until(async () => (await find()).length > 0);
  return (await find())[0]._id;
}

const paused = (target: string) =>
  until(() => pod.events.some((event) => event.type === 'target_paused' && event.target === target));
const soon = { delay_ms: 10 * MINUTE }; // jobs with this delay are already due when a test restores the dump

await run('kept', 'done', undefined, { dedupe_key: 'order 1', key: 'order-1' });
await requestContext.run({ trace_id: 'trace-1', actor: { id: 'user-1' } }, () =>
  add(
    'fast',
    'fast due',
    { ...soon, code: 'created', key: 'plain', dedupe_key: 'order 2', headers: { tenant: 't1' } },
    { text: 'größer ก 😀', deep: [{ 'a.b': null, n: 1.5, big: 2 ** 40 }] },
  ),
);
for (const priority of [1, 3, 2] as const)
  await add('alone', `priority ${priority}`, { ...soon, priority, code: 'ranked' });
for (const lane of ['fast', 'long'])
  await add(lane, `${lane} tomorrow`, { delay_ms: DAY, dedupe_key: `${lane} tomorrow` });
const versions = [await pod.nextVersion('ordered'), await pod.nextVersion('ordered'), await pod.nextVersion('ordered')];
for (const version of versions.reverse()) await add('fast', `ordered ${version}`, { ...soon, key: 'ordered', version });
await run('fast', 'retrying', 'fail', { key: 'held', version: 1 });
await add('fast', 'behind retrying', { key: 'held', version: 2 });
await run('long', 'retrying long', 'fail');
await run('dying', 'dead answered', 'fail', { key: 'order-3' });
await run('dying', 'dead rejected', 'reject');
await run('dying', 'dead unknown', 'doubt');
await run('dying_long', 'dead long', 'fail', { dedupe_key: 'order 4' });
await run('dying', 'skipped', 'reject');
await post(`/jobs/${await idOf('skipped', 'DEAD')}/skip`);
await run('away', 'target away', 'miss');
await run('limited', 'had ticket');
await add('limited', 'no ticket');
await post('/targets/paused/pause', { reason: 'maintenance' });
await paused('paused');
await add('paused', 'target paused');
await run('blocking', 'blocker', 'reject', { key: 'account', version: 1 });
await add('blocking', 'blocked', { key: 'account', version: 2 });
for (const n of [1, 2])
  await add('long', 'debounced', { ...soon, dedupe: { key: 'customer', while: 'waiting' } }, { n });
await add('long', 'too late', { ...soon, start_before: new Date(Date.now() + 20 * MINUTE) });
await run('long', 'postponed', 'postpone');
await run('tenants', 'tenant running', 'hang', { key: 't1' });
await add('tenants', 'tenant waiting', { key: 't1' });
await pod.app.get(SchedulesService).set({
  target: 'long',
  name: 'customer 17',
  cron: '0 * * * *',
  timezone: 'Asia/Bangkok',
  payload: { tag: 'from data' },
});
await until(() => seen.has('slot late') && seen.has('slot disabled'));
await sleep(500);
await post('/schedules/disabled/disable', { reason: 'not now' });
await post('/targets/schedule%3Alate/pause');
await paused('schedule:late');
await pod.request('PUT', '/schedules/overridden/cron_override', { cron_override: '30 * * * *' });
await run('alone', 'running', 'hang');
await add('alone', 'behind running', { code: 'running' });
await run('once_long', 'running once', 'hang');
await run('long', 'cancelling', 'hang');
await until(async () => (await get(`/jobs/${await idOf('running', 'RUNNING')}`)).progress);
await until(async () => (await pod.list('/stats/history?target=kept')).some((point) => point.succeeded));
await idOf('late', 'PENDING');
hangSlot = true;
await until(() => seen.has('slot hangs'));
await run('once', 'in flight once', 'hang', { key: 'sent', version: 1 });
await add('once', 'behind in flight', { key: 'sent', version: 2 });
await run('again', 'in flight again', 'hang');
await post(`/jobs/${await idOf('cancelling', 'RUNNING')}/cancel`);
process.kill(process.pid, 'SIGKILL');
