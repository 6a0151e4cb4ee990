// Benchmark adapter for BullMQ, with its fastest settings: in-memory Redis and removal of finished jobs.
import { Queue, Worker } from 'bullmq';
import { randomUUID } from 'node:crypto';
import { payloadOf } from '../workload.js';
import type { Peer } from './queue_adapter.types.js';

const NAME = 'noop';

export function bullmqPeer(redisUrl: string, { concurrency }: { concurrency: number }): Peer {
  const { hostname, port } = new URL(redisUrl);
  const connection = { host: hostname, port: Number(port) };
  const prefix = `bench_${randomUUID().slice(0, 8)}`;
  const defaultJobOptions = { removeOnComplete: true, removeOnFail: true };
  let queue: Queue | undefined;
  let worker: Worker | undefined;
  return {
    name: 'BullMQ',
    open: async () => {
      await queue?.close();
      queue = new Queue('q', { connection, prefix, defaultJobOptions });
      await queue.obliterate({ force: true });
    },
    enqueue: async (i) => void (await queue!.add(NAME, { ...payloadOf(i), i })),
    enqueueMany: async (from, to) => {
      const jobs = Array.from({ length: to - from }, (_, n) => ({
        name: NAME,
        data: { ...payloadOf(from + n), i: from + n },
      }));
      await queue!.addBulk(jobs);
    },
    start: async ({ onStart, onDone }) => {
      worker = new Worker(
        'q',
        (job) => {
          onStart((job.data as { i: number }).i);
          return Promise.resolve();
        },
        { connection, prefix, concurrency },
      );
      worker.on('completed', onDone);
      worker.on('error', (error) => console.error('bullmq', error.message));
      await worker.waitUntilReady();
    },
    stop: async () => {
      await worker?.close();
      worker = undefined;
    },
    close: async () => {
      await queue?.obliterate({ force: true });
      await queue?.close();
    },
  };
}
