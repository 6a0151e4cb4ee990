// Benchmark adapter for @openwar/mongodb-queue, the fastest other MongoDB queue we measured. It runs concurrent
// get-and-ack loops, which is how the library is normally used.
import mongoDbQueue, { type MongoDbQueue } from '@openwar/mongodb-queue';
import type { Connection } from 'mongoose';
import { setTimeout as wait } from 'node:timers/promises';
import { payloadOf } from '../workload.js';
import type { Peer } from './queue_adapter.types.js';

export function openwarPeer(connection: Connection, { loops, poll_ms }: { loops: number; poll_ms: number }): Peer {
  let queue: MongoDbQueue<{ i: number }>;
  let running = false;
  let work: Promise<void>[] = [];
  return {
    name: '@openwar/mongodb-queue',
    open: async () => {
      await connection
        .db!.collection('openwar_jobs')
        .drop()
        .catch(() => false);
      queue = mongoDbQueue(connection.db, 'openwar_jobs');
      await queue.createIndexes();
    },
    enqueue: async (i) => void (await queue.add({ ...payloadOf(i), i })),
    start: ({ onStart, onDone }) => {
      running = true;
      work = Array.from({ length: loops }, async () => {
        while (running) {
          const job = await queue.get();
          if (!job) {
            await wait(poll_ms);
            continue;
          }
          onStart(job.payload.i);
          await queue.ack(job.ack);
          onDone();
        }
      });
      return Promise.resolve();
    },
    stop: async () => {
      running = false;
      await Promise.all(work);
    },
  };
}
