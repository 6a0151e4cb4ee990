// The `backlog` benchmark measures the cost of polling for due jobs as the jobs collection grows. One collection holds
// large backlogs of due, paused, dead and blocked jobs. The baseline is a second collection with only 1,000 due jobs
// per lane. The benchmark takes the number of examined documents from `explain`. It measures durations and counts
// database commands during real polls.
import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { JobLane } from '../../../src/jobs/jobs.types.js';
import { findCellsWithWork, findDueKeys, readOrdered } from '../../../src/jobs/store/fast_lane.store.js';
import { findTargetsWithWork, readDue } from '../../../src/jobs/store/long_lane.store.js';
import { ensureIndexes } from '../../../src/jobs/store/database_setup.store.js';
import { openHostCollections, type JobsCollections } from '../../../src/jobs/store/collections.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { CommandCount } from '../mongo_command_count.js';
import { connect, databaseName, dropAndClose } from '../temporary_database.js';
import { boundOf, casesOf, interleave, ratioOf, type Variant } from '../compare_variants.js';
import { plansOf } from '../capture_query_plans.js';
import { load, buildJobDoc } from '../bulk_insert_jobs.js';

const BATCH = 100;
const COLD_LIMIT = 256;
const PARTITIONS = 8;
const POLLS = 20;
const HOUR_MS = 3_600_000;
const MAX_EXAMINED = 2;
const MAX_TIME = 1.5;

interface Backlog {
  /** The name of the backlog, also used as its target name. */
  name: string;
  lane: JobLane;
  jobCount: number;
  fields(i: number): Partial<JobDoc>;
  /** Whether to measure polls for this backlog. If false, its jobs only enlarge the collection. */
  polled: boolean;
}

export const backlog: Bench = {
  name: 'backlog',
  description: 'cost of one poll with 1 k, 100 k and 1 M due jobs, plus 1 M paused, 1 M dead and 100 k blocked jobs',
  async run(context) {
    const small = await open(context, 'backlog_small');
    const big = await open(context, 'backlog_big');
    try {
      const thousand = defineBacklogs(context, ['fast-1k', 'long-1k']);
      const all = defineBacklogs(context);
      for (const kind of thousand) await fill(context, small, kind);
      for (const kind of all) await fill(context, big, kind);
      const polled = all.filter((kind) => kind.polled);
      const variants = [
        ...thousand.map((kind) => pollVariant(small, kind, `${kind.name} alone`)),
        ...polled.map((kind) => pollVariant(big, kind, kind.name)),
      ];
      const measured = await interleave(variants, context.rounds, context.log);
      const values = (name: string): number[] => measured.find((variant) => variant.name === name)!.values;
      const million = (lane: string): string => polled.findLast(({ name }) => name.startsWith(`${lane}-1`))!.name;
      return {
        cases: measured.flatMap(casesOf),
        ratios: [
          ...measured.map((variant) =>
            boundOf(`examined / returned, ${variant.name}`, variant.counts['examined/returned']!, MAX_EXAMINED),
          ),
          ...['fast', 'long'].map((lane) =>
            ratioOf(
              `time, ${million(lane)} / ${lane}-1k in the same collection`,
              values(million(lane)),
              values(`${lane}-1k`),
            ),
          ),
          ...['fast', 'long'].map((lane) => ({
            ...ratioOf(`time, ${million(lane)} / ${lane}-1k alone`, values(million(lane)), values(`${lane}-1k alone`)),
            ...checkTimeRatio(values(million(lane)), values(`${lane}-1k alone`)),
          })),
        ],
        notes: [
          `a poll checks for work, finds the due keys (fast lane only) and reads ${BATCH} jobs`,
          `jobs: ${all.map(({ name, jobCount }) => `${name} ${jobCount}`).join(', ')}`,
        ],
      };
    } finally {
      for (const { connection } of [small, big]) await dropAndClose(connection);
    }
  },
};

function checkTimeRatio(many: readonly number[], few: readonly number[]) {
  const { must, reached } = boundOf(
    '',
    many.map((value, round) => value / few[round]!),
    MAX_TIME,
  );
  return { must, reached };
}

function defineBacklogs({ size, quick }: BenchContext, only?: readonly string[]): Backlog[] {
  const past = new Date(Date.now() - HOUR_MS);
  const later = new Date(Date.now() + HOUR_MS);
  const due = { run_at: past, next_run_at: past };
  const spread = (i: number) => ({ partition: i % PARTITIONS, order_key: `k${i % 50_000}`, version: i });
  const fastDue = (i: number) => ({ ...due, ...spread(i) });
  const longDue = (i: number) => ({ ...due, lane: JobLane.long, code: `c${i % 50}` });
  // Each ordering key has 100 jobs. The first job waits for a retry, and the other 99 wait for the first job.
  const blocked = (i: number) => ({
    run_at: past,
    next_run_at: later,
    ...spread(i),
    order_key: `h${Math.floor(i / 100)}`,
  });
  // The size of the smallest backlog. It ignores `--scale`, so that each partition always has a full batch to read.
  const few = quick ? 400 : 1_000;
  const middle = size(100_000, 1_000);
  const many = size(1_000_000, 4_000);
  const all: Backlog[] = [
    { name: 'fast-1k', lane: JobLane.fast, jobCount: few, fields: fastDue, polled: true },
    { name: 'fast-100k', lane: JobLane.fast, jobCount: middle, fields: fastDue, polled: true },
    { name: 'fast-1M', lane: JobLane.fast, jobCount: many, fields: fastDue, polled: true },
    { name: 'long-1k', lane: JobLane.long, jobCount: few, fields: longDue, polled: true },
    { name: 'long-1M', lane: JobLane.long, jobCount: many, fields: longDue, polled: true },
    { name: 'fast-paused', lane: JobLane.fast, jobCount: many, fields: fastDue, polled: false },
    { name: 'fast-held', lane: JobLane.fast, jobCount: middle, fields: blocked, polled: false },
    { name: 'fast-held', lane: JobLane.fast, jobCount: few, fields: fastDue, polled: true },
    {
      name: 'fast-dead',
      lane: JobLane.fast,
      jobCount: many,
      fields: (i) => ({ ...spread(i), status: 'DEAD' }),
      polled: false,
    },
    { name: 'fast-dead', lane: JobLane.fast, jobCount: few, fields: fastDue, polled: true },
  ];
  return only ? all.filter(({ name }) => only.includes(name)) : all;
}

type BenchDatabase = Awaited<ReturnType<typeof open>>;

async function open({ mongoUri }: BenchContext, label: string) {
  const connection = await connect(mongoUri, databaseName(label));
  const collections = await openHostCollections(connection, JOBS_DEFAULTS);
  await ensureIndexes(collections);
  return { connection, collections, commands: new CommandCount(connection.getClient()) };
}

async function fill(
  { log }: BenchContext,
  { collections }: BenchDatabase,
  { name, jobCount, fields }: Backlog,
): Promise<void> {
  log(`loading ${jobCount} jobs of ${name}`);
  await load(collections, jobCount, (i) => buildJobDoc(name, i, fields(i)));
}

/**
 * Measures how long a poll of this backlog takes. Each benchmark round polls several times and reports the fastest
 * poll, which is the one least affected by other load on the machine.
 */
function pollVariant({ connection, collections, commands }: BenchDatabase, kind: Backlog, name: string): Variant {
  const poll = kind.lane === JobLane.fast ? pollFast : pollLong;
  return {
    name,
    unit: 'ms/poll',
    round: async () => {
      const times: number[] = [];
      commands.reset();
      for (let i = 0; i < POLLS; i++) {
        const startedAt = performance.now();
        await poll(collections, kind.name);
        times.push(performance.now() - startedAt);
      }
      const sent = commands.total / POLLS;
      const plans = await plansOf(connection, () => poll(collections, kind.name));
      const worst = plans.map(({ keys, documents, returned }) => Math.max(keys, documents) / Math.max(1, returned));
      return {
        value: Math.min(...times),
        counts: {
          'commands/poll': sent,
          'examined/returned': Math.max(...worst),
          'keys/poll': plans.reduce((sum, { keys }) => sum + keys, 0),
          'documents/poll': plans.reduce((sum, { documents }) => sum + documents, 0),
        },
      };
    },
  };
}

async function pollFast(collections: JobsCollections, target: string): Promise<void> {
  const now = new Date();
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition);
  await findCellsWithWork(collections, { targets: [target], partitions }, now, COLD_LIMIT);
  const cell = { target, partition: 0 };
  const { keys } = await findDueKeys(collections, cell, now, BATCH);
  const range = keys.length === BATCH ? { after: '' } : { keys: [...new Set(keys)] };
  await readOrdered(collections, cell, range, BATCH);
}

async function pollLong(collections: JobsCollections, target: string): Promise<void> {
  const now = new Date();
  await findTargetsWithWork(collections, [target], now, COLD_LIMIT);
  await readDue(collections, { target, busy: [], now, limit: BATCH });
}
