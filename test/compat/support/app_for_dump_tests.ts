/** The application that writes the database dumps and later runs on the restored dumps. It uses only the public API. */
import { Module, type CanActivate } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { JobsAdminModule } from '../../../src/entries/admin.js';
import { SchedulesModule, SchedulesService, type SlotRun } from '../../../src/entries/schedules.js';
import { inTransaction, JobsEvents, JobsModule, JobTargetsRegistry, SideEffectService } from '../../../src/index.js';
import type {
  EnqueueOptions,
  Job,
  JobContext,
  JobsEvent,
  JobsModuleOptions,
  JobTargetOptions,
} from '../../../src/index.js';
import { HOUR } from './read_and_restore_dumps.js';
import type { Json } from './untyped_json.js';

export const DAY = 24 * HOUR;

const slowRetry = { retry: { delays_ms: [DAY, DAY], jitter: 0 } };
const TARGETS: Record<string, Partial<JobTargetOptions>> = {
  fast: slowRetry,
  long: { lane: 'long', ...slowRetry },
  dying: { max_attempts: 1 },
  dying_long: { lane: 'long', max_attempts: 1, keep_dead_ms: 30 * DAY },
  kept: { keep_done_ms: 30 * DAY },
  once: { delivery_mode: 'at_most_once' },
  again: { delivery_mode: 'at_least_once' },
  once_long: { lane: 'long', delivery_mode: 'at_most_once' },
  alone: { lane: 'long', exclusive: true },
  paused: {},
  away: {},
  limited: { lane: 'long', rate_limit: { key: () => 'account', limit: 1, window_ms: DAY } },
  blocking: { after_dead: 'block' },
  tenants: { lane: 'long', max_running: 1, running_per: 'key' },
};
const OFTEN = '*/2 * * * * *';
const SCHEDULES = {
  hourly: { cron: '0 * * * *', missed_slot_policy: 'run_once' },
  overridden: { cron: '0 0 1 1 *', timezone: 'Europe/Berlin' },
  disabled: { cron: OFTEN },
  late: { cron: OFTEN, missed_slot_policy: 'skip' },
  killed: { cron: OFTEN, missed_slot_policy: 'skip' },
} as const;

const operator: CanActivate = {
  canActivate(context) {
    context.switchToHttp().getRequest().user = { id: 'operator' };
    return true;
  },
};

interface Handlers {
  onJob?(job: Job<Json>, context: JobContext): unknown;
  onSlot?(code: string, run: SlotRun): unknown;
  onEnd?: JobTargetOptions<Json>['on_end'];
}

export type DumpApp = Awaited<ReturnType<typeof startDumpApp>>;

export async function startDumpApp(uri: string, options: JobsModuleOptions, { onJob, onSlot, onEnd }: Handlers = {}) {
  @Module({
    imports: [
      MongooseModule.forRoot(uri),
      JobsModule.forRoot({ partitions: 4, redis: { url: '' }, signals: 'off', ...options }),
      SchedulesModule.forRoot(),
      JobsAdminModule.forRoot({ guards: [operator] }),
    ],
  })
  class Host {}
  const app = await NestFactory.create(Host, { logger: false, abortOnError: false, forceCloseConnections: true });
  const events: JobsEvent[] = [];
  app.get(JobsEvents).on((event) => events.push(event));
  for (const [name, rules] of Object.entries(TARGETS)) {
    app
      .get(JobTargetsRegistry)
      .register({ name, ...rules, handler: async (job, ctx) => onJob?.(job, ctx), on_end: onEnd });
  }
  for (const [code, rules] of Object.entries(SCHEDULES)) {
    app.get(SchedulesService).declare({ code, timezone: 'UTC', ...rules, handler: async (run) => onSlot?.(code, run) });
  }
  await app.listen(0, '127.0.0.1');
  const base = `${await app.getUrl()}/sidelane`;
  const request = async (method: string, path: string, body?: object): Promise<Json> => {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(base + path, { method, headers, ...(body && { body: JSON.stringify(body) }) });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return JSON.parse(await response.text());
  };
  const jobs = app.get(SideEffectService);
  const connection = app.get<Connection>(getConnectionToken());
  return {
    app,
    events,
    connection,
    request,
    get: (path: string) => request('GET', path),
    list: async (path: string): Promise<Json[]> => (await request('GET', path)).data,
    post: (path: string, body: object = { reason: 'on purpose' }) => request('POST', path, body),
    /** Enqueues a job. Tests identify the job by the `tag` in its payload. */
    add: (target: string, tag: string, enqueue?: EnqueueOptions, more?: object) =>
      jobs.enqueue(target, { tag, ...more }, enqueue),
    nextVersion: (key: string) => inTransaction(connection, (tx) => jobs.nextVersion(key, tx)),
  };
}
