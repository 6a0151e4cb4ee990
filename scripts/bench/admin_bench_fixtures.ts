// Fixtures for the `admin` benchmark, modelled on a busy system during an incident. They include done, waiting,
// delayed, retrying and dead jobs, created in mixed order over one week, plus pauses, audit entries and history.
import { mongo } from 'mongoose';
import { partitionOf } from '../../src/jobs/enqueue/build_job.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';
import { deathOf, type DeathClass } from '../../src/jobs/policy/dead_job_causes.js';
import { emptyHistoryCounts } from '../../src/jobs/policy/job_statistics_counters.js';
import type { JobsCollections } from '../../src/jobs/store/collections.js';
import { addToHistory } from '../../src/jobs/store/job_statistics.store.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { load, buildJobDoc } from './bulk_insert_jobs.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const WEEK_MS = 7 * DAY_MS;
const AUDIT_ENTRIES = 10_000;
const RUNNING = 20;
/** How many consecutive fixture jobs of one kind (such as delayed or dead) share an ordering key. */
const PER_KEY = 5;

/** The targets that the pods register. `erp:sync` also has jobs, but deliberately has no handler. */
export const FIXTURE_TARGETS = {
  fast: ['kafka:orders', 'kafka:stock', 'http:invoices', 'http:partners', 'mails:send'],
  long: ['reports:build', 'exports:write'],
} as const;

interface JobSeed {
  /** The index of this job among the fixture jobs of the same kind (one entry of the `KINDS` table). */
  readonly n: number;
  readonly now: Date;
  readonly created_at: Date;
}

type Fields = (moment: JobSeed) => Partial<JobDoc>;

const after = (date: Date, ms: number): Date => new Date(date.getTime() + ms);

const due: Fields = () => ({});
const delivered: Fields = ({ created_at, now }) => {
  return { status: 'DONE', attempts: 1, closed_at: after(created_at, 2_000), expire_at: after(now, WEEK_MS) };
};
const delayed: Fields = ({ n, now }) => {
  const run_at = after(now, HOUR_MS + (n % 1_000) * MINUTE_MS);
  return { run_at, next_run_at: run_at };
};
const rateLimited: Fields = ({ now }) => ({ next_run_at: after(now, MINUTE_MS) });
/** Fields for a job that waits for a retry. Only the first job of each ordering key has failed; it blocks the rest. */
const retried: Fields = ({ n, now }) => {
  const failed = n % PER_KEY === 0 && { attempts: 2, last_error: '503: try again later' };
  return { ...failed, next_run_at: after(now, HOUR_MS) };
};
const dead =
  (target: string, cause: DeathClass, error: string): Fields =>
  ({ n, created_at }) => {
    const last_error = error.replace('#', String(n));
    const death = deathOf({ target, code: target }, cause, last_error);
    return { status: 'DEAD', attempts: 6, last_error, death, closed_at: after(created_at, HOUR_MS) };
  };

/** The kinds of fixture jobs. `share` is how many of every 1,000 jobs are of this kind. */
const KINDS: readonly (readonly [target: string, share: number, fields: Fields])[] = [
  ['kafka:orders', 300, delivered],
  ['http:invoices', 150, delivered],
  ['reports:build', 10, delivered],
  ['http:partners', 200, due], // this target has been unreachable for one minute
  ['kafka:stock', 100, due], // an admin has paused this target
  ['mails:send', 75, delayed],
  ['mails:send', 5, rateLimited],
  ['http:invoices', 50, retried],
  ['reports:build', 50, due],
  ['exports:write', 30, delayed],
  ['erp:sync', 5, due],
  ['http:invoices', 10, dead('http:invoices', 'answered', '422: order # has no tax number')],
  ['http:invoices', 5, dead('http:invoices', 'unknown', 'timed out after 15000 ms')],
  ['http:partners', 4, dead('http:partners', 'rejected', 'partner # is closed')],
  ['kafka:orders', 3, dead('kafka:orders', 'taken_over', 'in flight when its partition was taken over')],
  ['exports:write', 2, dead('exports:write', 'timed_out', 'timed out after 3600000 ms')],
  ['exports:write', 1, dead('exports:write', 'answered', 'ENOSPC: no space left on device')],
];
/**
 * Describes a block of 1,000 fixture jobs, with one entry per job. `kind` is an index into `KINDS`. `offset` is the
 * job's position among the jobs of that kind.
 */
const DISTRIBUTION = KINDS.flatMap(([, share], kind) =>
  Array.from({ length: share }, (_, offset) => ({ kind, offset })),
);
/**
 * The step size for walking through the 1,000 entries of `DISTRIBUTION`. It has no common factor with 1,000, so the
 * walk visits every entry once and mixes the kinds of jobs.
 */
const STRIDE = 617;

export async function loadAdminFixtures(collections: JobsCollections, count: number): Promise<void> {
  const now = new Date();
  await load(collections, count, (i) => buildJob(i, count, now));
  await load(collections, RUNNING, (i) => running(i, now));
  await loadPauses(collections, now);
  await loadAudit(collections, now);
  await loadHistory(collections, now);
}

function buildJob(i: number, count: number, now: Date): JobDoc {
  const { kind, offset } = DISTRIBUTION[(i * STRIDE) % 1_000]!;
  const [target, share, fields] = KINDS[kind]!;
  const n = Math.floor(i / 1_000) * share + offset;
  const created_at = new Date(now.getTime() - Math.floor(((count - i) / count) * WEEK_MS));
  const key = `DO-${Math.floor(n / PER_KEY)}`;
  return buildJobDoc(target, i, {
    _id: idAt(created_at, i),
    lane: laneOf(target),
    order_key: key,
    partition: partitionOf(key, JOBS_DEFAULTS.partitions),
    version: n % PER_KEY,
    generated_key: true,
    run_at: created_at,
    next_run_at: created_at,
    created_at,
    updated_at: created_at,
    ...fields({ n, now, created_at }),
  });
}

const laneOf = (target: string): JobDoc['lane'] =>
  (FIXTURE_TARGETS.long as readonly string[]).includes(target) ? 'long' : 'fast';

/** Builds an ObjectId whose embedded timestamp is `time`. */
function idAt(time: Date, i: number): mongo.ObjectId {
  const seconds = Math.floor(time.getTime() / 1_000).toString(16);
  return new mongo.ObjectId(seconds.padStart(8, '0') + i.toString(16).padStart(16, '0'));
}

function running(i: number, now: Date): JobDoc {
  const started_at = after(now, -i * MINUTE_MS);
  const claim = { claimed_by: 'another-pod', claim_token: `t${i}`, lease_until: after(now, DAY_MS), started_at };
  return buildJobDoc('reports:build', i, { lane: 'long', status: 'RUNNING', attempts: 1, ...claim });
}

async function loadPauses({ targets }: JobsCollections, now: Date): Promise<void> {
  const since = after(now, -MINUTE_MS);
  const probe_at = after(now, HOUR_MS);
  await targets.insertMany([
    { _id: 'http:partners', state: 'paused', by: 'engine', since, reason: 'connect ECONNREFUSED', probe_at },
    { _id: 'kafka:stock', state: 'paused', by: 'admin', actor: 'mara', since, reason: 'broker upgrade' },
  ]);
}

async function loadAudit({ audit }: JobsCollections, now: Date): Promise<void> {
  const entry = (i: number) => {
    const at = after(now, (i - AUDIT_ENTRIES) * MINUTE_MS);
    return { _id: idAt(at, i), at, actor: `admin${i % 7}`, action: 'job.retry', subject: `${i}`, count: 1 };
  };
  await audit.insertMany(Array.from({ length: AUDIT_ENTRIES }, (_, i) => entry(i)));
}

/** Inserts one day of per-minute statistics. */
async function loadHistory(collections: JobsCollections, now: Date): Promise<void> {
  const targets = ['', ...FIXTURE_TARGETS.fast, ...FIXTURE_TARGETS.long];
  const happened = { ...emptyHistoryCounts(), enqueued: 60, succeeded: 58, dead: 1, failed: { answered: 2 } };
  for (let ago = DAY_MS; ago > 0; ago -= HOUR_MS) {
    const minutes = Array.from({ length: 60 }, (_, minute) => after(now, minute * MINUTE_MS - ago));
    const all = minutes.flatMap((at) => targets.map((target) => ({ target, at, happened })));
    await addToHistory(collections, all);
  }
}
