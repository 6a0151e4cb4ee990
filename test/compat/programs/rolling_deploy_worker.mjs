// A pod of the rolling-deploy test. It enqueues jobs continuously, on keys that all pods share, and records each run.
// SIGUSR2 stops the enqueues; SIGTERM shuts the pod down.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { inTransaction, JobsModule, JobTargetsRegistry, SideEffectService } from 'sidelane';
import { SchedulesModule, SchedulesService } from 'sidelane/schedules';

const { MONGO_URI, POD } = process.env;
const KEYS = 24;
const TARGETS = ['fast', 'long'].flatMap((lane) =>
  ['at_most_once', 'at_least_once'].map((delivery_mode) => ({ name: `${lane}:${delivery_mode}`, lane, delivery_mode })),
);

class Host {}
// Use a short heartbeat interval, so that the pods rebalance partitions sooner. Leases keep their default length.
const jobsModule = JobsModule.forRoot({ signals: 'off', lease: { heartbeat_ms: 1_000 } });
Module({ imports: [MongooseModule.forRoot(MONGO_URI), jobsModule, SchedulesModule.forRoot()] })(Host);
const app = await NestFactory.create(Host, { logger: ['error'] });
const connection = app.get(getConnectionToken());
const jobs = app.get(SideEffectService);

async function handler({ target, key, version, attempts, payload }) {
  // Every fifth job fails once. While a job waits for a retry that one release scheduled, the other release must not
  // run later jobs with the same ordering key.
  if (version % 5 === 0 && attempts === 0) throw new Error('fails once on purpose');
  const run = { version, enqueued_by: payload.pod, run_by: POD };
  await connection
    .collection('runs')
    .updateOne({ _id: `${target} ${key}` }, { $set: { target, key }, $push: { runs: run } }, { upsert: true });
  await sleep(5);
}

for (const target of TARGETS)
  app.get(JobTargetsRegistry).register({ ...target, retry: { delays_ms: [200], jitter: 0 }, handler });
app.get(SchedulesService).declare({
  code: 'tick',
  cron: '* * * * * *',
  handler: ({ slot }) => connection.collection('slots').insertOne({ slot }),
});
await app.init();

const producing = new AbortController();
const terminated = once(process, 'SIGTERM').then(() => producing.abort());
process.on('SIGUSR2', () => producing.abort());
console.log('ready');
for (let count = 0; !producing.signal.aborted; count++) {
  const key = `account ${count % KEYS}`;
  await inTransaction(connection, async (tx) => {
    const version = await jobs.nextVersion(key, tx);
    await connection.collection('changes').insertOne({ key, version }, { session: tx.session });
    await jobs.enqueueMany(
      TARGETS.map(({ name }) => ({ target: name, payload: { pod: POD }, key, version })),
      tx,
    );
  });
  await sleep(25);
}
console.log('stopped enqueuing');
await terminated;
await app.close();
