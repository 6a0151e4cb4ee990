// Baselines for the fast lane: two minimal outbox implementations with no leases, ordering, retries or fencing tokens.
// Both run one loop per partition and read 100 jobs at a time. Then they take three steps: record the jobs as being
// sent, send them to Kafka, and delete them.
// - `batched` takes each step once for all 100 jobs. This is close to the highest possible throughput.
// - `unbatched` takes each step once per job, like the legacy engine that Sidelane replaces.
import type { Connection, mongo } from 'mongoose';
import type { BenchTopic } from '../temporary_kafka_topic.js';
import { inChunks, workItem } from '../workload.js';

const BATCH = 100;
const LANE = 'fast';

interface BaselineJob {
  _id: mongo.ObjectId;
  partition: number;
  key: string;
  payload: unknown;
  headers: Record<string, string>;
}

export type SendMode = 'batched' | 'unbatched';

export class FastLaneBaseline {
  private readonly jobs: mongo.Collection;
  private readonly partitions: mongo.Collection<{ _id: number; owner: string; in_flight: unknown }>;

  constructor(
    connection: Connection,
    private readonly topic: BenchTopic,
    private readonly count: number,
  ) {
    this.jobs = connection.db!.collection('jobs');
    this.partitions = connection.db!.collection('partitions');
  }

  /** Recreates the collections and warms up both send modes. Then spreads `jobCount` new jobs over the partitions. */
  async fill(jobCount: number): Promise<void> {
    await this.jobs.drop().catch(() => false);
    await this.partitions.drop().catch(() => false);
    await this.jobs.createIndex(
      { lane: 1, partition: 1, next_run_at: 1 },
      { name: 'ready', partialFilterExpression: { status: 'queued' } },
    );
    await this.partitions.insertMany(
      Array.from({ length: this.count }, (_, _id) => ({ _id, owner: 'me', in_flight: null })),
    );
    await this.insert(10 * this.count);
    await this.drain('batched');
    await this.insert(this.count);
    await this.drain('unbatched');
    await this.insert(jobCount);
  }

  /** Returns the number of jobs sent. */
  async drain(mode: SendMode): Promise<number> {
    const loops = Array.from({ length: this.count }, (_, partition) => this[mode](partition));
    return (await Promise.all(loops)).reduce((sum, sent) => sum + sent, 0);
  }

  private async insert(jobCount: number): Promise<void> {
    const base = Date.now() - 1_000_000;
    await inChunks(jobCount, 1_000, (from, to) =>
      this.jobs.insertMany(
        Array.from({ length: to - from }, (_, i) => this.buildJob(from + i, new Date(base + from + i))),
      ),
    );
  }

  private buildJob(i: number, next_run_at: Date) {
    const { key, payload, headers } = workItem(i);
    return {
      lane: LANE,
      partition: i % this.count,
      name: 'order.created',
      topic: this.topic.name,
      key,
      payload,
      headers,
      status: 'queued',
      attempts: 0,
      created_at: new Date(),
      next_run_at,
    };
  }

  private read(partition: number): Promise<BaselineJob[]> {
    return this.jobs
      .find({ lane: LANE, partition, status: 'queued', next_run_at: { $lte: new Date() } })
      .sort({ next_run_at: 1 })
      .limit(BATCH)
      .toArray() as Promise<BaselineJob[]>;
  }

  private async writeMarker(partition: number, jobs: readonly BaselineJob[]): Promise<void> {
    const in_flight = { from: jobs[0]!._id, to: jobs.at(-1)!._id, count: jobs.length, at: new Date() };
    await this.partitions.updateOne({ _id: partition, owner: 'me' }, { $set: { in_flight } });
  }

  private async batched(partition: number): Promise<number> {
    for (let sent = 0; ;) {
      const jobs = await this.read(partition);
      if (jobs.length === 0) return sent;
      await this.writeMarker(partition, jobs);
      await this.topic.send(jobs.map(toMessage));
      await this.jobs.deleteMany({ _id: { $in: jobs.map((job) => job._id) } });
      sent += jobs.length;
    }
  }

  private async unbatched(partition: number): Promise<number> {
    for (let sent = 0; ;) {
      const jobs = await this.read(partition);
      if (jobs.length === 0) return sent;
      for (const job of jobs) {
        await this.writeMarker(partition, [job]);
        await this.topic.send([toMessage(job)]);
        await this.jobs.deleteOne({ _id: job._id });
        sent++;
      }
    }
  }
}

/** Builds a job's Kafka message. It has a `traceparent` header, so that it is as large as Sidelane's messages. */
function toMessage(job: BaselineJob) {
  const id = job._id.toHexString();
  return {
    key: job.key,
    value: JSON.stringify(job.payload),
    headers: { event_id: id, ...job.headers, traceparent: `00-${id}00000000-${id.slice(-16)}-01` },
  };
}
