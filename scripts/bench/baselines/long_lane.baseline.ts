// Baselines for the long lane: a minimal loop that claims 100 jobs with three database commands, runs them and deletes
// them. It has no leases, concurrency limits, priorities or job types (`code`).
// - `batched` deletes all 100 jobs with one command.
// - `oneByOne` sends one delete command per job, with up to 20 commands in progress.
import { mongo, type Connection } from 'mongoose';
import { inChunks, runConcurrently, workItem } from '../workload.js';

const LANE = 'long';
const BATCH = 100;
const HANDLERS = 20;

export type DeleteMode = 'batched' | 'oneByOne';

export class LongLaneBaseline {
  private readonly jobs: mongo.Collection;

  constructor(connection: Connection) {
    this.jobs = connection.db!.collection('jobs');
  }

  async fill(jobCount: number): Promise<void> {
    await this.jobs.drop().catch(() => false);
    await this.jobs.createIndex(
      { lane: 1, next_run_at: 1 },
      { name: 'ready', partialFilterExpression: { status: 'queued' } },
    );
    await this.jobs.createIndex(
      { claim_token: 1 },
      { name: 'token', partialFilterExpression: { claim_token: { $exists: true } } },
    );
    await this.insert(2 * BATCH);
    await this.drain('oneByOne');
    await this.insert(2 * BATCH);
    await this.drain('batched');
    await this.insert(jobCount);
  }

  /** Returns the number of jobs run. */
  async drain(mode: DeleteMode): Promise<number> {
    for (let run = 0; ;) {
      const jobs = await this.claim();
      if (jobs.length === 0) return run;
      run += await (mode === 'batched' ? this.runAndDeleteBatch(jobs) : this.runAndDeleteEach(jobs));
    }
  }

  private async insert(jobCount: number): Promise<void> {
    const now = new Date();
    await inChunks(jobCount, 1_000, (from, to) =>
      this.jobs.insertMany(
        Array.from({ length: to - from }, (_, i) => {
          const { key, payload, headers } = workItem(from + i);
          const state = { status: 'queued', attempts: 0, created_at: now, next_run_at: now };
          return { lane: LANE, partition: 0, name: 'order.created', topic: 'orders', key, payload, headers, ...state };
        }),
      ),
    );
  }

  private async claim() {
    const due = { lane: LANE, status: 'queued', next_run_at: { $lte: new Date() } };
    const found = await this.jobs
      .find(due, { projection: { _id: 1 } })
      .sort({ next_run_at: 1 })
      .limit(BATCH)
      .toArray();
    if (found.length === 0) return [];
    const claim_token = new mongo.ObjectId().toString();
    await this.jobs.updateMany(
      { _id: { $in: found.map((job) => job._id) }, status: 'queued' },
      { $set: { status: 'in_flight', claim_token, claimed_at: new Date() }, $inc: { attempts: 1 } },
    );
    return this.jobs.find({ claim_token }).toArray();
  }

  private async runAndDeleteBatch(jobs: readonly mongo.BSON.Document[]): Promise<number> {
    await Promise.all(jobs.map(handle));
    const ids = jobs.map((job) => job['_id'] as mongo.ObjectId);
    const { deletedCount } = await this.jobs.deleteMany({ _id: { $in: ids }, claim_token: jobs[0]!['claim_token'] });
    return deletedCount;
  }

  private async runAndDeleteEach(jobs: readonly mongo.BSON.Document[]): Promise<number> {
    let deleted = 0;
    await runConcurrently(jobs.length, HANDLERS, async (i) => {
      const { _id, claim_token } = jobs[i]!;
      await handle();
      const { deletedCount } = await this.jobs.deleteOne({ _id: _id as mongo.ObjectId, claim_token });
      deleted += deletedCount;
    });
    return deleted;
  }
}

const handle = async (): Promise<void> => undefined;
