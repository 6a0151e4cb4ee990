// The `memory` benchmark measures a pod's resident memory (RSS) while the pod runs a backlog of many small jobs or of a
// few large jobs. RSS should not grow over time or with the size of the backlog.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { Bench, BenchContext } from '../bench.types.js';
import { databaseName, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { boundOf, caseOf, type Case, type Ratio } from '../compare_variants.js';
import { runConcurrently } from '../workload.js';

const TARGET = 'bench:memory';
const WORKER = fileURLToPath(new URL('../memory_test_process.ts', import.meta.url));
const MB = 1024 * 1024;
/** Peak memory (RSS) in the last quarter of the run may be at most this many times the peak in the second quarter. */
const MAX_GROWTH = 1.25;
/** Peak memory (RSS) with the full backlog may be at most this many times the peak with a tenth of the backlog. */
const MAX_GROWTH_WITH_BACKLOG = 1.5;
const FILLERS = 2;
/** Total payload size of one `enqueueMany` call. */
const CHUNK_BYTES = 1024 * 1024;

interface Sample {
  done: number;
  rss: number;
}

export const memory: Bench = {
  name: 'memory',
  description: 'resident memory while draining 1 M jobs of 2 kB and 5,000 jobs of 200 kB',
  async run(context) {
    const small = await compare(context, '2 kB', 2_048, context.size(1_000_000, 4_000));
    const large = await compare(context, '200 kB', 200 * 1_024, context.size(5_000, 40));
    return {
      cases: [...small.cases, ...large.cases],
      ratios: [...small.ratios, ...large.ratios],
      notes: ['each case runs once, in a separate process; the range covers the samples of that run'],
    };
  },
};

async function compare(
  context: BenchContext,
  size: string,
  bytes: number,
  jobCount: number,
): Promise<{ cases: Case[]; ratios: Ratio[] }> {
  const few = await sampleMemory(context, bytes, Math.ceil(jobCount / 10));
  const many = await sampleMemory(context, bytes, jobCount);
  const peakMb = (samples: readonly Sample[]): number => Math.max(...samples.map(({ rss }) => rss / MB));
  const quarter = (nth: number): Sample[] =>
    many.filter(({ done }) => done > (jobCount * (nth - 1)) / 4 && done <= (jobCount * nth) / 4);
  const inMb = (samples: readonly Sample[]): number[] => samples.map(({ rss }) => rss / MB);
  return {
    cases: [
      caseOf(`${Math.ceil(jobCount / 10)} jobs of ${size}`, 'MB', inMb(few)),
      caseOf(`${jobCount} jobs of ${size}`, 'MB', inMb(many)),
    ],
    ratios: [
      boundOf(`last quarter / second quarter, ${size}`, [peakMb(quarter(4)) / peakMb(quarter(2))], MAX_GROWTH),
      boundOf(`all jobs / a tenth of them, ${size}`, [peakMb(many) / peakMb(few)], MAX_GROWTH_WITH_BACKLOG),
    ],
  };
}

/** Enqueues a backlog of jobs and runs them in a child process. Returns samples of that process's memory usage. */
async function sampleMemory(context: BenchContext, bytes: number, jobCount: number): Promise<Sample[]> {
  const database = databaseName('memory');
  const { mongoUri } = context;
  await fill(context, database, bytes, jobCount);
  const worker = spawn(process.execPath, ['--import', 'tsx', WORKER, mongoUri, database, TARGET], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(worker, 'close');
  const samples: Sample[] = [];
  try {
    for await (const line of createInterface(worker.stdout)) {
      const sample = JSON.parse(line) as Sample;
      if (sample.done > 0) samples.push(sample);
      if (sample.done >= jobCount) break;
    }
    if ((samples.at(-1)?.done ?? 0) < jobCount) throw new Error('the pod exited before it finished all jobs');
    return samples;
  } finally {
    if (worker.exitCode === null) worker.kill('SIGTERM');
    else worker.stdout.destroy();
    worker.stdout.resume();
    await ended;
    await dropDatabase(mongoUri, database);
  }
}

async function fill({ mongoUri, log }: BenchContext, database: string, bytes: number, jobCount: number): Promise<void> {
  log(`loading ${jobCount} jobs of ${bytes} bytes`);
  const pod = await EnginePod.boot({
    uri: mongoUri,
    database,
    jobs: { partitions: 8, hints: 'off' },
    targets: () => [{ name: TARGET, lane: 'fast', handler: async () => undefined }],
  });
  try {
    const chunk = Math.max(1, Math.floor(CHUNK_BYTES / bytes));
    await runConcurrently(Math.ceil(jobCount / chunk), FILLERS, (n) => {
      const count = Math.min(chunk, jobCount - n * chunk);
      const items = Array.from({ length: count }, (_, i) => {
        const at = n * chunk + i;
        return { target: TARGET, key: `k${at % 1_000}`, version: at, payload: { at, text: textOf(at, bytes) } };
      });
      return pod.sideEffect.enqueueMany(items);
    });
  } finally {
    await pod.close();
  }
}

/** Builds a different payload for each job, to limit how much the server can compress. */
function textOf(i: number, bytes: number): string {
  const word = (i * 2_654_435_761).toString(36);
  return word.repeat(Math.ceil(bytes / word.length)).slice(0, bytes);
}
