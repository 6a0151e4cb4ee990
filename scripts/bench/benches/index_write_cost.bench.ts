// The `indexes` benchmark: how much the indexes on `jobs` slow down inserting and deleting a fast-lane job. On a
// delete, MongoDB checks every index, even partial indexes that do not contain the job. The benchmark also measures the
// extra update that is needed to keep finished jobs (`keep_done_ms`).
import type { mongo } from 'mongoose';
import { createIndexes } from '../../../src/common/mongo/indexes.js';
import { JOB_INDEXES, type JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { doneUpdate } from '../../../src/jobs/store/outcome_update.js';
import type { Bench } from '../bench.types.js';
import { connect, databaseName, dropAndClose } from '../temporary_database.js';
import { casesOf, interleave, type Variant } from '../compare_variants.js';
import { buildJobDoc } from '../bulk_insert_jobs.js';

const BATCH = 100;
const WEEK_MS = 7 * 24 * 3_600_000;
/** The indexes that contain a waiting fast-lane job. */
const FAST_LANE_INDEXES = new Set(['in_order', 'due_fast', 'admin']);

export const indexes: Bench = {
  name: 'indexes',
  description: 'cost of indexes and keep_done_ms when inserting and deleting jobs in batches of 100',
  async run(context) {
    const connection = await connect(context.mongoUri, databaseName('indexes'));
    const jobs = connection.db!.collection<JobDoc>('jobs');
    const batches = context.size(100, 2);
    const variant = (name: string, includesIndex: (index: string) => boolean, keepsDone = false): Variant => ({
      name,
      unit: 'µs/job deleted',
      round: async () => {
        await jobs.drop();
        const selected = JOB_INDEXES.filter((index) => includesIndex(index.name));
        if (selected.length > 0) await createIndexes(jobs, selected);
        const ids: mongo.ObjectId[][] = [];
        const inserted = await timePerJob(batches, async (batch) => {
          const docs = Array.from({ length: BATCH }, (_, i) => buildJobDoc('bench:fast', batch * BATCH + i));
          await jobs.insertMany(docs);
          ids.push(docs.map(({ _id }) => _id));
        });
        const kept = !keepsDone
          ? undefined
          : await timePerJob(batches, (batch) => {
              const operations = ids[batch]!.map((_id) => ({
                updateOne: { filter: { _id, status: 'PENDING' as const }, update: doneUpdate(new Date(), WEEK_MS) },
              }));
              return jobs.bulkWrite(operations, { ordered: false });
            });
        const deleted = await timePerJob(batches, (batch) =>
          jobs.deleteMany({ _id: { $in: ids[batch]! }, status: keepsDone ? 'DONE' : 'PENDING' }),
        );
        return {
          value: deleted,
          counts: { 'µs/job inserted': inserted, ...(kept !== undefined && { 'µs/job kept': kept }) },
        };
      },
    });
    try {
      const variants = [
        variant('no index', () => false),
        variant('three fast-lane indexes', (name) => FAST_LANE_INDEXES.has(name)),
        variant('all', () => true),
        variant('all, kept as DONE', () => true, true),
      ];
      const measured = await interleave(variants, context.rounds, context.log);
      return { cases: measured.flatMap(casesOf), ratios: [], notes: [`${JOB_INDEXES.length} indexes in total`] };
    } finally {
      await dropAndClose(connection);
    }
  },
};

/** Returns the time per job in microseconds. */
async function timePerJob(batches: number, work: (batch: number) => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  for (let batch = 0; batch < batches; batch++) await work(batch);
  return ((performance.now() - startedAt) * 1_000) / (batches * BATCH);
}
