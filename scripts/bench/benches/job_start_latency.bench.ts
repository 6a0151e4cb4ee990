// The `latency` benchmark: time from the commit of an enqueue to the start of the job's handler. It covers pods that
// are idle or at half of their capacity, with and without wake-up hints. The handler runs on the pod that enqueued the
// job or on another pod. Agenda and BullMQ are measured for comparison. Everything runs in one process, so all
// timestamps come from the same clock.
import { randomUUID } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import type { Bench, BenchContext } from '../bench.types.js';
import { connect, databaseName, dropAndClose, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { caseOf, interleave, percentile, ratioOf, type Measured, type Variant } from '../compare_variants.js';
import { loadPeers } from '../other_queues/install_queue_libraries.js';
import type { Peer } from '../other_queues/queue_adapter.types.js';
import { unlessFailed } from '../wait_for_jobs.js';
import { runConcurrently, seconds, workItem } from '../workload.js';

const TARGET = 'bench:latency';
const LOAD = 'bench:load';
const GAP_MS = 70;
/** Maximum wait for a handler to start. Long enough for polling to find the job if its wake-up hint is lost. */
const MAX_LATENCY_MS = 15_000;
const LOAD_JOBS = 50;

export const latency: Bench = {
  name: 'latency',
  description: 'latency from commit to handler start, with and without wake-up hints, compared with Agenda and BullMQ',
  async run(context) {
    const { agendaPeer, bullmqPeer } = await loadPeers(context.log);
    const engines = [
      await bootEngine(context, { hints: 'on', other: false }),
      await bootEngine(context, { hints: 'off', other: false }),
      await bootEngine(context, { hints: 'on', other: true }),
      await bootEngine(context, { hints: 'off', other: true }),
    ];
    const connection = await connect(context.mongoUri, databaseName('latency_agenda'));
    const peers = [
      agendaPeer(connection, { concurrency: 20, poll_ms: 20 }),
      bullmqPeer(context.redisUrl, { concurrency: 20 }),
    ];
    try {
      const jobs = context.size(40, 5);
      const pods = engines.flatMap((engine) => engine.pods);
      const half = (await unlessFailed(pods, measureCapacity(engines[0]!, context))) / 2;
      const variants = [
        ...engines.map((engine) => engineVariant(engine, jobs, 0)),
        ...engines.slice(0, 1).map((engine) => engineVariant(engine, jobs, half)),
        ...engines.slice(2, 3).map((engine) => engineVariant(engine, jobs, half)),
        ...peers.map((peer) => peerVariant(peer, jobs)),
      ];
      const measured = await unlessFailed(pods, interleave(variants, context.rounds, context.log));
      const find = (name: string): number[] => measured.find((variant) => variant.name === name)!.values;
      return {
        cases: measured.flatMap(latencyCases),
        ratios: [
          ratioOf('Agenda / same pod with hints, p50', find('Agenda, poll 20 ms'), find(engines[0]!.name)),
          ratioOf('BullMQ / same pod with hints, p50', find('BullMQ'), find(engines[0]!.name)),
          ratioOf('Agenda / other pod with hints, p50', find('Agenda, poll 20 ms'), find(engines[2]!.name)),
        ],
        notes: [
          `one job every ${GAP_MS} ms, ${jobs} per round; half load adds ${Math.round(half)} jobs/s in the background`,
          'each enqueue commits separately',
        ],
      };
    } finally {
      for (const { close } of engines) await close();
      for (const peer of peers) await peer.close?.();
      await dropAndClose(connection);
    }
  },
};

interface Engine {
  name: string;
  enqueuer: EnginePod;
  pods: readonly EnginePod[];
  /**
   * The job handlers report to this object. When a measured job starts, its handler calls `on()` with the job's index.
   * The `load` field counts the background jobs that have run.
   */
  started: { on: (i: number) => void; load: number };
  close(): Promise<void>;
}

async function bootEngine(
  { mongoUri, redisUrl }: BenchContext,
  { hints, other }: { hints: 'on' | 'off'; other: boolean },
): Promise<Engine> {
  const database = databaseName('latency');
  const started: Engine['started'] = { on: () => undefined, load: 0 };
  const boot = (jobs: JobsModuleOptions): Promise<EnginePod> =>
    EnginePod.boot({
      uri: mongoUri,
      database,
      jobs: { partitions: 8, hints, redis: { url: other && hints === 'on' ? redisUrl : '' }, ...jobs },
      targets: () => [
        {
          name: TARGET,
          lane: 'fast',
          delivery_mode: 'at_least_once',
          handler: async (job) => started.on((job.payload as { i: number }).i),
        },
        {
          name: LOAD,
          lane: 'fast',
          delivery_mode: 'at_least_once',
          batch_handler: async (batch) => void (started.load += batch.length),
        },
      ],
    });
  const worker = await boot({ workers: 'on' });
  const enqueuer = other ? await boot({ workers: 'off' }) : worker;
  const pods = other ? [enqueuer, worker] : [worker];
  return {
    name: `${other ? 'other pod' : 'same pod'}, hints ${hints}`,
    enqueuer,
    pods,
    started,
    close: async () => {
      for (const pod of pods) await pod.close();
      await dropDatabase(mongoUri, database);
    },
  };
}

/** Measures the maximum throughput of the background-load target, in jobs per second. */
async function measureCapacity({ enqueuer, started }: Engine, { size }: BenchContext): Promise<number> {
  const jobCount = size(5_000, 500);
  const target = started.load + jobCount;
  const startedAt = performance.now();
  await runConcurrently(jobCount / LOAD_JOBS, 4, () => enqueueLoad(enqueuer));
  while (started.load < target) await wait(5);
  return jobCount / seconds(startedAt);
}

function enqueueLoad({ sideEffect }: EnginePod): Promise<unknown> {
  const item = () => ({ target: LOAD, ...workItem(0), key: randomUUID(), version: 0 });
  return sideEffect.enqueueMany(Array.from({ length: LOAD_JOBS }, item));
}

/** Measures Sidelane's latency. The `load` parameter is the number of background jobs to enqueue per second. */
function engineVariant({ name, enqueuer, started }: Engine, jobs: number, load: number): Variant {
  return latencyVariant(load > 0 ? `${name}, half load` : name, jobs, async (measure) => {
    started.on = measure.started;
    const ended = new AbortController();
    const loading = load > 0 ? keepLoading(enqueuer, load, ended.signal) : undefined;
    await measure.run((i) => enqueuer.sideEffect.enqueue(TARGET, { ...workItem(i).payload, i }));
    ended.abort();
    await loading;
  });
}

async function keepLoading(pod: EnginePod, load: number, ended: AbortSignal): Promise<void> {
  const gap = (1_000 * LOAD_JOBS) / load;
  for (let next = performance.now(); !ended.aborted; next += gap) {
    await enqueueLoad(pod);
    await wait(Math.max(0, next + gap - performance.now()));
  }
}

function peerVariant(peer: Peer, jobs: number): Variant {
  return latencyVariant(peer.name === 'Agenda' ? 'Agenda, poll 20 ms' : peer.name, jobs, async (measure) => {
    await peer.open();
    await peer.start({ onStart: measure.started, onDone: () => undefined });
    await wait(200);
    await measure.run((i) => peer.enqueue(i));
    await peer.stop();
  });
}

interface Measure {
  started(i: number): void;
  run(enqueue: (i: number) => Promise<unknown>): Promise<void>;
}

/** Measures the latency from enqueue to handler start. Each round reports the median (p50), and also p99. */
function latencyVariant(name: string, jobs: number, body: (measure: Measure) => Promise<void>): Variant {
  return {
    name,
    unit: 'ms',
    round: async () => {
      const committed: number[] = [];
      const startedAt: number[] = [];
      const run = async (enqueue: (i: number) => Promise<unknown>): Promise<void> => {
        for (let i = 0; i < jobs; i++) {
          await enqueue(i);
          committed[i] = performance.now();
          await wait(GAP_MS * (0.5 + Math.random()));
        }
        const until = performance.now() + MAX_LATENCY_MS;
        while (startedAt.filter(() => true).length < jobs && performance.now() < until) await wait(10);
      };
      await body({ started: (i) => void (startedAt[i] ??= performance.now()), run });
      // A handler can start before the enqueue call returns. Count that as zero latency.
      const times = committed.map((at, i) => Math.max(0, (startedAt[i] ?? at + MAX_LATENCY_MS) - at));
      return { value: percentile(times, 50), counts: { p99: percentile(times, 99) } };
    },
  };
}

function latencyCases({ name, values, counts }: Measured) {
  return [caseOf(`${name}, p50`, 'ms', values), caseOf(`${name}, p99`, 'ms', counts['p99']!)];
}
