/**
 * Fixture data for the fake admin API: rejected invoices, a target left paused, a lost pod and more. All times are
 * relative to `now`.
 */
import type * as Api from '../../../src/admin/contract/index.js';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const countOf = (count: number, at_least = false): Api.Count => ({ count, at_least });
export const list = <T>(data: T[], total = data.length): Api.List<T> => ({ data, total, total_at_least: false });

const NO_COUNTS = { DEAD: countOf(0), PENDING: countOf(0), RUNNING: countOf(0), DONE: countOf(0) };
const REJECTED_COUNT = 38;
const ERROR = '422: tax number missing';

export type ConsoleFixtures = ReturnType<typeof createFixtures>;

export function createFixtures(now: number) {
  const ago = (ms: number): string => new Date(now - ms).toISOString();
  const soon = (ms: number): string => new Date(now + ms).toISOString();
  let sequence = 0;

  const job = (target: string, status: Api.Status, more: Partial<Api.Job> = {}): Api.Job => {
    const _id = (0x65f0b4f0a9d0 + ++sequence).toString(16).padEnd(24, '0');
    const created_at = more.created_at ?? ago(20 * MINUTE);
    return {
      _id,
      code: target.split(':')[1]!,
      target,
      lane: target.startsWith('reports') ? 'long' : 'fast',
      order_key: more.key ?? _id,
      priority: 2,
      partition: sequence % 64,
      version: 1,
      dedupe_key: `${target}:${more.key}:${more.version ?? 1}`,
      status,
      attempts: 0,
      crashes: 0,
      run_at: created_at,
      next_run_at: created_at,
      bytes: 1_240,
      created_at,
      updated_at: created_at,
      ...more,
    };
  };
  const dead = (target: string, death: Api.DeathClass, error: string, ms: number, more: Partial<Api.Job>): Api.Job =>
    job(target, 'DEAD', {
      death: { class: death, error },
      last_error: error,
      closed_at: ago(ms),
      attempts: 6,
      created_at: ago(ms + 31 * MINUTE),
      ...more,
    });

  const jobs: Api.Job[] = [
    dead('kafka:orders', 'taken_over', 'in flight when its partition was taken over', 5 * MINUTE, {
      key: 'DO-48352',
      attempts: 0,
    }),
    dead('kafka:orders', 'taken_over', 'in flight when its partition was taken over', 5 * MINUTE, {
      key: 'DO-48198',
      version: 5,
      attempts: 0,
      holds_key: true,
    }),
    ...Array.from({ length: REJECTED_COUNT }, (_, i) =>
      dead('http:invoices', 'answered', ERROR, 16 * MINUTE + i * 27 * SECOND, {
        key: `DO-${i === REJECTED_COUNT - 1 ? 48213 : 48290 - 2 * i}`,
        version: i === REJECTED_COUNT - 1 ? 7 : 1 + (i % 5 === 2 ? 1 : 0),
      }),
    ),
    ...['DO-48331', 'DO-48330', 'DO-48318'].map((key, i) =>
      dead('http:invoices', 'unknown', 'job timed out after 15000 ms', 29 * MINUTE + i * SECOND, { key, attempts: 0 }),
    ),
    job('http:invoices', 'DONE', {
      key: 'DO-48213',
      version: 6,
      closed_at: ago(11 * HOUR),
      created_at: ago(11 * HOUR),
    }),
    job('http:invoices', 'DONE', { key: 'DO-48288', version: 2, closed_at: ago(10 * MINUTE) }),
    job('kafka:orders', 'DONE', {
      key: 'DO-48213',
      version: 7,
      closed_at: ago(64 * MINUTE),
      created_at: ago(64 * MINUTE),
    }),
    job('email:customers', 'PENDING', {
      key: 'DO-48213',
      version: 7,
      wait_reason: 'rate_limited',
      created_at: ago(64 * MINUTE),
    }),
    job('http:invoices', 'PENDING', {
      key: 'DO-48361',
      attempts: 3,
      wait_reason: 'retry',
      last_error: '503: try again later',
      next_run_at: soon(105 * SECOND),
    }),
    job('http:invoices', 'PENDING', { key: 'DO-48361', version: 2, wait_reason: 'behind_key' }),
    job('webhook:partners', 'PENDING', { key: 'P-1093', version: 41, wait_reason: 'target_paused' }),
    job('kafka:stock-levels', 'PENDING', {
      key: 'SKU-7781',
      version: 212,
      wait_reason: 'target_paused',
      created_at: ago(9 * HOUR),
    }),
    job('email:customers', 'PENDING', {
      key: 'C-20114',
      wait_reason: 'scheduled',
      next_run_at: soon(6 * HOUR),
      created_at: ago(2 * HOUR),
    }),
    job('reports:build', 'RUNNING', {
      key: 'R-549',
      started_at: ago(8 * MINUTE),
      claimed_by: 'jobs-2kq8d:1:a',
      progress: { at: ago(0), percent: 64, note: 'page 41 of 64' },
    }),
    job('reports:build', 'RUNNING', {
      key: 'R-550',
      started_at: ago(90 * SECOND),
      claimed_by: 'jobs-hn5rz:1:c',
      progress: { at: ago(0), percent: 20, note: 'page 3 of 15' },
    }),
  ];

  const pods: Api.PodSummary[] = ['jobs-2kq8d:1:a', 'jobs-8vw2c:1:b', 'jobs-hn5rz:1:c', 'jobs-x7t4m:1:d'].map(
    (pod, i) => {
      const gone = i === 3;
      return {
        pod,
        live: !gone,
        heartbeat_at: ago(gone ? 5 * MINUTE : (i + 1) * 2 * SECOND),
        partitions: gone ? 0 : 22 - Math.min(i, 1),
        running: gone ? 0 : 4 - i,
        quiet: false,
      };
    },
  );

  const target = (name: string, more: Partial<Api.Target> & { rate?: number } = {}): Api.Target => {
    const { rate = 0, ...rest } = more;
    const count = (status: Api.Status): Api.Count =>
      countOf(jobs.filter((each) => each.target === name && each.status === status).length);
    return {
      name,
      known: true,
      lane: name.startsWith('reports') ? 'long' : 'fast',
      delivery_mode: 'at_least_once',
      state: 'open',
      counts: { DEAD: count('DEAD'), PENDING: count('PENDING'), RUNNING: count('RUNNING'), DONE: count('DONE') },
      last_hour: { enqueued: rate, succeeded: rate, failed: 0, dead: 0 },
      ...rest,
    };
  };
  const paused = { state: 'paused' as const };
  const targets: Api.Target[] = [
    target('http:invoices', { rate: 212, delivery_mode: 'at_most_once', oldest_due_at: ago(4 * MINUTE) }),
    target('kafka:stock-levels', {
      ...paused,
      paused_by: 'admin',
      actor: 'mara',
      reason: 'broker upgrade until 20:00',
      since: ago(9 * HOUR + 10 * MINUTE),
      oldest_due_at: ago(9 * HOUR),
      counts: { ...NO_COUNTS, PENDING: countOf(1_204) },
    }),
    target('webhook:partners', {
      ...paused,
      paused_by: 'engine',
      reason: 'connect ECONNREFUSED 10.4.0.31:443',
      since: ago(12 * MINUTE),
      next_probe_at: soon(19 * SECOND),
      oldest_due_at: ago(12 * MINUTE),
      counts: { ...NO_COUNTS, PENDING: countOf(318) },
    }),
    target('kafka:orders', { rate: 2_840, delivery_mode: 'at_most_once', oldest_due_at: ago(3 * MINUTE) }),
    target('email:customers', { rate: 250, oldest_due_at: ago(110 * SECOND) }),
    target('reports:build', { rate: 11, oldest_due_at: ago(38 * SECOND) }),
    target('search:index', { rate: 1_190, counts: { ...NO_COUNTS, DONE: countOf(10_000, true) } }),
  ];

  const needs: Api.Issue[] = [
    {
      kind: 'dead_jobs',
      target: 'http:invoices',
      since: ago(33 * MINUTE),
      count: countOf(41),
      may_have_arrived: countOf(3),
      error: ERROR,
      error_count: countOf(REJECTED_COUNT),
    },
    {
      kind: 'schedule_failed',
      code: 'stock_report',
      slot: ago(74 * MINUTE),
      since: ago(64 * MINUTE),
      error: 'ENOSPC: no space left on device',
      runs: 3,
      next_run_at: soon(23 * HOUR),
    },
    {
      kind: 'dead_jobs',
      target: 'kafka:orders',
      since: ago(5 * MINUTE),
      count: countOf(2),
      may_have_arrived: countOf(2),
      error: 'in flight when its partition was taken over',
      error_count: countOf(2),
    },
    {
      kind: 'target_paused',
      target: 'kafka:stock-levels',
      since: ago(9 * HOUR + 10 * MINUTE),
      actor: 'mara',
      reason: 'broker upgrade until 20:00',
      waiting: countOf(1_204),
    },
  ];
  const handled: Api.Issue[] = [
    {
      kind: 'target_down',
      target: 'webhook:partners',
      since: ago(12 * MINUTE),
      reason: 'connect ECONNREFUSED 10.4.0.31:443',
      waiting: countOf(318),
      next_probe_at: soon(19 * SECOND),
    },
    { kind: 'pod_lost', pod: 'jobs-x7t4m', since: ago(5 * MINUTE) },
    { kind: 'retries', waiting: countOf(7) },
    { kind: 'rate_limited', target: 'email:customers', waiting: countOf(96) },
  ];
  const overview: Api.Overview = {
    at: new Date(now).toISOString(),
    needs,
    handled,
    targets: targets.map(({ name, state, counts, oldest_due_at }) => {
      return { name, state, waiting: counts.PENDING, running: counts.RUNNING, dead: counts.DEAD, oldest_due_at };
    }),
    pods,
    partitions: Array.from({ length: 64 }, (_, partition) => {
      return {
        partition,
        pod: pods[partition % 3]!.pod,
        sending: [2, 5, 17, 22, 30, 41, 44, 58].includes(partition) ? 3 : 0,
      };
    }),
    last_hour: { enqueued: 3_956, succeeded: 3_912, failed: 212, dead: 44 },
  };

  const minute = (i: number): Api.HistoryBin => {
    const evening = 1 / (1 + Math.exp((190 - i) / 35));
    const failed = i > 15 && i < 50 ? i % 9 : i % 40 === 0 ? 1 : 0;
    const died = i > 16 && i < 34 ? 2 : 0;
    return {
      at: ago(i * MINUTE),
      enqueued: 60,
      run_ms: [],
      wait_ms: [],
      succeeded: Math.round((52 + 236 * evening) * (0.9 + 0.2 * ((i * 7) % 10) * 0.1)),
      failed: failed + died > 0 ? { answered: failed + died } : {},
      dead: died,
    };
  };
  const history: Api.HistoryBin[] = Array.from({ length: 360 }, (_, i) => minute(359 - i));

  const runs = (every: number, pattern = '', newest = every): Api.SlotRun[] =>
    Array.from({ length: 28 }, (_, i) => {
      const letter = pattern.padStart(28, 'w')[i];
      const slot = ago(newest + (27 - i) * every);
      if (letter === 'f')
        return { slot, started_at: slot, result: 'failure', ms: 591_000, error: 'ENOSPC: no space left on device' };
      if (letter === 's') return { slot, result: 'skipped', skip_reason: 'previous_slot_running' };
      return { slot, started_at: slot, result: 'success', ms: 402_000 + i * SECOND };
    });
  const schedule = (code: string, cron: string, every: number, more: Partial<Api.Schedule> = {}): Api.Schedule => {
    const next = soon(every - 74 * MINUTE > 0 ? every - 74 * MINUTE : every / 2);
    const next_slots = Array.from({ length: Math.min(24, Math.floor(DAY / every)) }, (_, i) =>
      new Date(Date.parse(next) + i * every).toISOString(),
    );
    return {
      code,
      target: `schedule:${code}`,
      _id: code,
      missed_slot_policy: 'run_once',
      created_at: ago(DAY),
      updated_at: ago(DAY),
      cron,
      timezone: '+07:00',
      enabled: true,
      runs: runs(every, '', 74 * MINUTE),
      next_run_at: next,
      next_slots,
      orphaned: false,
      ...more,
    };
  };
  const schedules: Api.Schedule[] = [
    schedule('stock_report', '0 2 * * *', DAY, { runs: runs(DAY, 'fwwwwwwwwwwwwf', 74 * MINUTE) }),
    schedule('search_reindex', '0 3 * * *', DAY, { running_since: ago(14 * MINUTE), runs: runs(DAY) }),
    schedule('price_sync', '0 * * * *', HOUR, { runs: runs(HOUR, 'swwwwwww', 14 * MINUTE) }),
    schedule('partner_feed', '*/5 * * * *', 5 * MINUTE, { runs: runs(5 * MINUTE, 's', 4 * MINUTE) }),
    schedule('reminder_mails', '0 7 * * *', DAY, { cron_override: '0 9 * * *', runs: runs(DAY, '', 18 * HOUR) }),
    schedule('daily_delivery_summary', '30 6 * * 1-5', DAY, { runs: runs(DAY, '', 20 * HOUR) }),
    // A dynamic schedule. The API returns it if a request names its `code`, but omits it from the list of schedules.
    schedule('mails:send/customer 17', '0 8 * * MON', 7 * DAY, {
      target: 'mails:send',
      name: 'customer 17',
      runs: [],
    }),
    schedule('legacy_export', '0 23 * * *', DAY, {
      enabled: false,
      next_run_at: undefined,
      next_slots: [],
      runs: runs(DAY, '', 8 * DAY),
      disabled: { at: ago(7 * DAY), actor: 'jonas', reason: 'partner_feed replaces it' },
    }),
  ];

  const auditEntry = (
    ms: number,
    actor: string,
    action: string,
    subject: string,
    more: Partial<Api.AuditEntry> = {},
  ): Api.AuditEntry => {
    return { _id: `${++sequence}`, at: ago(ms), actor, action, subject, count: 1, ...more };
  };
  const audit: Api.AuditEntry[] = [
    auditEntry(2.5 * HOUR, 'jonas', 'jobs.retry', '{"target":"http:invoices"}', {
      count: 5,
      reason: 'receiver is back after its deploy',
    }),
    auditEntry(9.2 * HOUR, 'mara', 'target.pause', 'kafka:stock-levels', { reason: 'broker upgrade until 20:00' }),
    auditEntry(10.7 * HOUR, 'lena', 'job.skip', '65f0b4f0a9d04e11c7a02a31', {
      jobs: [
        {
          _id: '1',
          target: 'kafka:orders',
          key: 'DO-47102',
          code: 'orders',
          dedupe_key: 'DO-47102:1',
          version: 1,
          status: 'DEAD',
        },
      ],
      reason: 'version 9 went out by hand',
    }),
    auditEntry(16 * HOUR, 'ada', 'schedule.override', 'reminder_mails', {
      detail: '0 9 * * *',
      reason: 'customers complained about mails at 7',
    }),
    auditEntry(30 * HOUR, 'jonas', 'jobs.retry', '{"target":"webhook:partners"}', {
      count: 412,
      reason: 'partner has new certificates',
    }),
    auditEntry(36 * HOUR, 'mara', 'schedule.run_now', 'stock_report'),
    auditEntry(7 * DAY, 'jonas', 'schedule.disable', 'legacy_export', { reason: 'partner_feed replaces it' }),
  ];

  const held: Api.BlockedKey[] = [
    {
      target: 'kafka:orders',
      key: 'DO-48198',
      partition: 17,
      head: {
        crashes: 0,
        _id: jobs.find(({ key }) => key === 'DO-48198')!._id,
        code: 'orders',
        version: 5,
        attempts: 0,
      },
      reason: 'behind_dead',
      last_error: 'in flight when its partition was taken over',
      followers: countOf(3),
    },
    {
      target: 'http:invoices',
      key: 'DO-48361',
      partition: 17,
      head: {
        crashes: 0,
        _id: jobs.find(({ key }) => key === 'DO-48361')!._id,
        code: 'invoices',
        version: 1,
        attempts: 3,
      },
      until: soon(105 * SECOND),
      reason: 'retry',
      last_error: '503: try again later',
      followers: countOf(2),
    },
    {
      target: 'email:customers',
      key: 'C-20114',
      partition: 17,
      head: {
        crashes: 0,
        _id: jobs.find(({ key }) => key === 'C-20114')!._id,
        code: 'customers',
        version: 1,
        attempts: 0,
      },
      until: soon(6 * HOUR),
      reason: 'scheduled',
      followers: countOf(1),
    },
  ];

  /** Adds the detail fields. A dead job with several attempts gets a history of six failed runs in half an hour. */
  const detail = (base: Api.Job): Api.JobDetail => {
    const waits = [31, 30, 28, 24, 16, 0];
    const history: Api.Run[] = waits.map((minutes, i) => {
      const at = new Date(Date.parse(base.closed_at ?? base.updated_at) - minutes * MINUTE).toISOString();
      return { at, pod: 'jobs-2kq8d:1:a', ms: 90 + 13 * i, class: 'answered', error: base.last_error };
    });
    return {
      ...base,
      trace_id: '4bf92f3577b34da6a3ce929d0e0e4736',
      actor: { name: 'lena' },
      max_attempts: 6,
      delivery_mode: 'at_most_once',
      history: base.status === 'DEAD' && base.attempts > 1 ? history : [],
      payload: {
        order_no: base.key,
        customer: { id: 'C-20398', name: 'Northfield Garden Supply', tax_no: null, email: '[redacted]' },
        lines: [{ sku: 'SKU-7781', text: 'Watering can 10 l', count: 12, price: '8.40' }],
        total: '285.30',
        note: '<img src=x onerror=alert(1)>',
      },
    };
  };

  return { now, jobs, targets, overview, history, schedules, audit, held, detail };
}
