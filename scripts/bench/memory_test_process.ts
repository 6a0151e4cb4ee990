// The child process of the `memory` benchmark. It runs all stored jobs and prints its memory usage as JSON lines. The
// parent process enqueues the jobs, so that enqueueing does not affect the measurement.
import { EnginePod } from './benchmark_pod.js';

const [uri, database, target] = process.argv.slice(2) as [string, string, string];
const SAMPLE_MS = 100;

let done = 0;
const printSample = (): void => {
  const { rss, heapUsed } = process.memoryUsage();
  process.stdout.write(`${JSON.stringify({ done, rss, heapUsed })}\n`);
};

const pod = await EnginePod.boot({
  uri,
  database,
  jobs: { workers: 'on', partitions: 8, fast_lane: { idle_poll_ms: [50, 200, 1_000] } },
  targets: () => [
    {
      name: target,
      lane: 'fast',
      delivery_mode: 'at_least_once',
      batch_handler: (jobs) => {
        done += jobs.length;
        return Promise.resolve();
      },
    },
  ],
});
pod.failed.catch((error: unknown) => {
  console.error(error);
  process.exit(1); // otherwise the parent could wait forever for the remaining jobs
});
printSample();
const timer = setInterval(printSample, SAMPLE_MS);
process.once('SIGTERM', () => {
  clearInterval(timer);
  void pod.close().finally(() => process.exit(0));
});
