// Benchmark adapter for Agenda, with the fastest settings we found: a limit on the jobs that a worker locks at once, a
// short poll interval, and removal of finished jobs.
import { Agenda } from 'agenda';
import { MongoBackend } from '@agendajs/mongo-backend';
import type { Connection } from 'mongoose';
import { payloadOf } from '../workload.js';
import type { Peer } from './queue_adapter.types.js';

const NAME = 'noop';

export interface AgendaSettings {
  concurrency: number;
  poll_ms: number;
}

export function agendaPeer(connection: Connection, { concurrency, poll_ms }: AgendaSettings): Peer {
  const open = (options: object = {}): Agenda =>
    new Agenda({
      backend: new MongoBackend({ mongo: connection.db, collection: 'agenda_jobs' }),
      ...options,
    });
  let queue: Agenda;
  let worker: Agenda | undefined;
  return {
    name: 'Agenda',
    open: async () => {
      await connection
        .db!.collection('agenda_jobs')
        .drop()
        .catch(() => false);
      queue = open();
      await queue.ready;
    },
    enqueue: async (i) => void (await queue.now(NAME, { ...payloadOf(i), i })),
    start: async ({ onStart, onDone }) => {
      worker = open({
        processEvery: poll_ms,
        maxConcurrency: concurrency,
        defaultConcurrency: concurrency,
        lockLimit: concurrency,
        defaultLockLimit: concurrency,
        removeOnComplete: true,
      });
      await worker.ready;
      worker.define(NAME, (job) => onStart((job.attrs.data as { i: number }).i), {
        concurrency,
        lockLimit: concurrency,
      });
      worker.on('complete', () => onDone());
      worker.on('error', (error) => console.error('agenda', error.message));
      await worker.start();
    },
    stop: async () => {
      await worker?.stop();
      worker = undefined;
    },
  };
}
