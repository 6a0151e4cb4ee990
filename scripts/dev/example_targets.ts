// Example targets and jobs for `npm run dev`. Several targets fail on purpose, so that there are jobs in every state.
// Each job has a `dedupe_key`, so seeding again adds only the missing jobs.
import { setTimeout as wait } from 'node:timers/promises';
import { JobRejected, TargetOutcomeUnknown, TargetUnreachable } from '../../src/index.js';
import type { EnqueueItem, EnqueueOptions, JobHandler, JobTargetOptions } from '../../src/index.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

const PAGES = 200;
const PAGE_MS = 3_000;

const succeeds: JobHandler = async () => undefined;
const failsWith =
  (error: () => Error): JobHandler =>
  async () => {
    throw error();
  };

/** Simulates a ten-minute job that reports progress and can be cancelled. */
const writeReport: JobHandler = async (_, { progress, signal }) => {
  for (let page = 1; page <= PAGES; page++) {
    progress((100 * (page - 1)) / PAGES, `page ${page} of ${PAGES}`);
    await wait(PAGE_MS, undefined, { signal });
  }
};

export const EXAMPLE_TARGETS: readonly JobTargetOptions[] = [
  { name: 'reminders:send', lane: 'fast', handler: succeeds },
  /** An example of a target that an admin has paused. seed.ts pauses it at startup. */
  { name: 'mails:send', lane: 'fast', handler: succeeds },
  {
    name: 'carrier:book',
    lane: 'fast',
    // Retry twice quickly, then every five minutes for days, so that a job is always waiting for a retry.
    retry: { delays_ms: [200, 200, 5 * MINUTE], jitter: 0 },
    max_attempts: 5_000,
    handler: failsWith(() => new Error('503: service unavailable')),
  },
  {
    name: 'invoices:send',
    lane: 'fast',
    handler: failsWith(() => new JobRejected('422: customer tax ID is missing')),
  },
  {
    name: 'labels:print',
    lane: 'fast',
    retry: { delays_ms: [200, 200], jitter: 0 },
    after_dead: 'block',
    handler: failsWith(() => new Error('500: internal server error')),
  },
  {
    name: 'texts:send',
    lane: 'fast',
    delivery_mode: 'at_most_once',
    handler: failsWith(
      () => new TargetOutcomeUnknown('connection reset after the request was sent', { target_up: true }),
    ),
  },
  {
    name: 'stock:update',
    lane: 'fast',
    handler: failsWith(
      () => new TargetUnreachable('connect ECONNREFUSED stock.example:443', { retry_after_ms: 10 * MINUTE }),
    ),
  },
  { name: 'reports:write', lane: 'long', handler: writeReport },
  { name: 'archive:store', lane: 'long', keep_done_ms: 24 * HOUR, handler: succeeds },
];

/**
 * The invoice jobs of these orders are rejected and become DEAD. There are enough of them that the console offers to
 * retry only a few first.
 */
const REJECTED_ORDERS = Array.from({ length: 12 }, (_, i) => `DO-${1001 + i}`);

function job(target: string, delivery_no: string, options: EnqueueOptions = {}): EnqueueItem {
  const dedupe_key = `${target}:${delivery_no}:${options.version ?? 0}`;
  return { target, payload: { delivery_no }, key: delivery_no, dedupe_key, ...options };
}

export function exampleJobs(): EnqueueItem[] {
  return [
    job('reminders:send', 'DO-1001', { delay_ms: 2 * HOUR }),
    job('reminders:send', 'DO-1002', { delay_ms: 24 * HOUR }),
    job('carrier:book', 'DO-1001', { version: 1 }),
    job('carrier:book', 'DO-1001', { version: 2 }),
    job('carrier:book', 'DO-1001', { version: 3 }),
    job('carrier:book', 'DO-1002', { version: 1 }),
    ...REJECTED_ORDERS.map((delivery_no) => job('invoices:send', delivery_no)),
    // `mails:send` is paused at startup. The delay gives every pod time to see that pause before these jobs are due.
    job('mails:send', 'DO-1001', { delay_ms: 30_000 }),
    job('mails:send', 'DO-1002', { delay_ms: 30_000 }),
    job('labels:print', 'DO-1001', { version: 1 }),
    job('labels:print', 'DO-1001', { version: 2 }),
    job('texts:send', 'DO-1001'),
    job('stock:update', 'DO-1001'),
    job('stock:update', 'DO-1002'),
    job('reports:write', 'DO-1001'),
    job('archive:store', 'DO-1001'),
    job('archive:store', 'DO-1002'),
  ];
}
