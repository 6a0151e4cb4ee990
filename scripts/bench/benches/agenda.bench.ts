// The `agenda` benchmark: compares Sidelane's enqueue and drain throughput with Agenda and @openwar/mongodb-queue. All
// queues use no-op handlers and the same MongoDB server. Agenda runs with its fastest settings.
import type { Connection } from 'mongoose';
import type { Bench, BenchContext } from '../bench.types.js';
import { CommandCount } from '../mongo_command_count.js';
import { connect, databaseName, dropAndClose, dropDatabase } from '../temporary_database.js';
import { EnginePod } from '../benchmark_pod.js';
import { fastLaneVariant } from '../measure_fast_lane.js';
import { longLaneVariant } from '../measure_long_lane.js';
import { casesOf, interleave, ratioOf, type Measured, type Variant } from '../compare_variants.js';
import { loadPeers } from '../other_queues/install_queue_libraries.js';
import { drainVariant, enqueueVariant } from '../other_queues/measure_throughput.js';
import type { Peer } from '../other_queues/queue_adapter.types.js';
import { payloadOf, runConcurrently, seconds } from '../workload.js';

const FAST = 'bench:fast';
const LONG = 'bench:long';
const PARTITIONS = 8;
const SLOTS = 100;
const MIN_RATIO = { fast: 30, long: 10, enqueue: 1 };

export const agenda: Bench = {
  name: 'agenda',
  description: 'enqueue and drain throughput of both lanes, compared with Agenda and mongodb-queue',
  async run(context) {
    const { agendaPeer, openwarPeer } = await loadPeers(context.log);
    const connection = await connect(context.mongoUri, databaseName('agenda'));
    const database = databaseName('agenda_engine');
    const pod = await bootPod(context, database);
    const peers = {
      agenda: agendaPeer(connection, { concurrency: 20, poll_ms: 20 }),
      openwar: openwarPeer(connection, { loops: 4, poll_ms: 20 }),
    };
    try {
      const drains = await interleave(drainVariants(context, pod, connection, peers), context.rounds, context.log);
      const enqueues = await interleave(enqueueVariants(context, pod, peers), context.rounds, context.log);
      const [fast, long, agendaDrain, openwarDrain] = drains as [Measured, Measured, Measured, Measured];
      const [one, many, agendaOne, agendaMany, openwarOne, openwarMany] = enqueues.map(({ values }) => values);
      return {
        cases: [...drains, ...enqueues].flatMap(casesOf),
        ratios: [
          ratioOf('fast lane / Agenda, drain', fast.values, agendaDrain.values, MIN_RATIO.fast),
          ratioOf('long lane, 100 slots / Agenda, drain', long.values, agendaDrain.values, MIN_RATIO.long),
          ratioOf('fast lane / mongodb-queue, drain', fast.values, openwarDrain.values),
          ratioOf('long lane, 100 slots / mongodb-queue, drain', long.values, openwarDrain.values),
          ratioOf('enqueue / Agenda, 1 caller', one!, agendaOne!, MIN_RATIO.enqueue),
          ratioOf('enqueue / Agenda, 16 callers', many!, agendaMany!, MIN_RATIO.enqueue),
          ratioOf('enqueue / mongodb-queue, 1 caller', one!, openwarOne!),
          ratioOf('enqueue / mongodb-queue, 16 callers', many!, openwarMany!),
        ],
        notes: ['all enqueues run outside a transaction, because the other queues do not use transactions'],
      };
    } finally {
      await pod.close();
      await dropDatabase(context.mongoUri, database);
      await dropAndClose(connection);
    }
  },
};

interface Peers {
  agenda: Peer;
  openwar: Peer;
}

function bootPod({ mongoUri }: BenchContext, database: string): Promise<EnginePod> {
  return EnginePod.boot({
    uri: mongoUri,
    database,
    jobs: { partitions: PARTITIONS, long_lane: { concurrency: SLOTS } },
    targets: () => [
      { name: FAST, lane: 'fast', delivery_mode: 'at_least_once', batch_handler: async () => undefined },
      { name: LONG, lane: 'long', concurrency: SLOTS, handler: async () => undefined },
    ],
  });
}

function drainVariants({ size }: BenchContext, pod: EnginePod, connection: Connection, peers: Peers): Variant[] {
  const commands = new CommandCount(connection.getClient());
  const jobCount = size(10_000, 640);
  return [
    fastLaneVariant({ name: 'fast lane', pod, target: FAST, partitions: PARTITIONS, jobCount }),
    longLaneVariant({ name: 'long lane, 100 slots', pods: [pod], target: LONG, jobCount: size(5_000, 300) }),
    drainVariant('Agenda, drain', peers.agenda, size(400, 60), commands),
    drainVariant('mongodb-queue, drain', peers.openwar, size(800, 60), commands),
  ];
}

function enqueueVariants({ size }: BenchContext, pod: EnginePod, peers: Peers): Variant[] {
  const few = size(800, 50);
  const many = size(2_000, 100);
  const enqueue = (name: string, jobCount: number, concurrency: number): Variant => ({
    name,
    unit: 'jobs/s',
    round: async () => {
      await pod.resetJobs();
      const one = (i: number) => pod.sideEffect.enqueue(FAST, { ...payloadOf(i), i });
      await runConcurrently(concurrency * 2, concurrency, one);
      const startedAt = performance.now();
      await runConcurrently(jobCount, concurrency, one);
      return { value: jobCount / seconds(startedAt) };
    },
  });
  return [
    enqueue('enqueue, 1 caller', few, 1),
    enqueue('enqueue, 16 callers', many, 16),
    enqueueVariant('Agenda, 1 caller', peers.agenda, few, 1),
    enqueueVariant('Agenda, 16 callers', peers.agenda, many, 16),
    enqueueVariant('mongodb-queue, 1 caller', peers.openwar, few, 1),
    enqueueVariant('mongodb-queue, 16 callers', peers.openwar, many, 16),
  ];
}
