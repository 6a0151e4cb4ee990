// `indexes`: what the indexes of `jobs` cost a row that waits in the fast lane, when it is written and when it is done.
// A server tries each index at a delete, also one that never held the row. And what it costs to keep the row for a while
// (`keep_done_ms`): it is changed now, and deleted later.
import type { mongo } from 'mongoose';
import { createIndexes } from '../../../src/common/mongo/indexes.js';
import { JOB_INDEXES, type JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { doneUpdate } from '../../../src/jobs/store/outcome_update.js';
import type { Bench } from '../bench.types.js';
import { connect, databaseName, dropAndClose } from '../database.js';
import { casesOf, interleave, type Side } from '../measure.js';
import { storedRow } from '../stored_rows.js';

const BATCH = 100;
const WEEK_MS = 7 * 24 * 3_600_000;
/** Those that hold such a row. */
const ITS_OWN = new Set(['in_order', 'due_fast', 'admin']);

export const indexes: Bench = {
  name: 'indexes',
  about:
    'insert and delete of waiting rows, a hundred at a time: without indexes, with those that hold them, with all, and kept as DONE',
  async run(context) {
    const connection = await connect(context.mongoUri, databaseName('indexes'));
    const jobs = connection.db!.collection<JobDoc>('jobs');
    const batches = context.size(100, 2);
    const side = (name: string, names: (index: string) => boolean, keeps = false): Side => ({
      name,
      unit: 'µs/row deleted',
      round: async () => {
        await jobs.drop();
        const some = JOB_INDEXES.filter((index) => names(index.name));
        if (some.length > 0) await createIndexes(jobs, some);
        const ids: mongo.ObjectId[][] = [];
        const inserted = await timed(batches, async (batch) => {
          const rows = Array.from({ length: BATCH }, (_, i) => storedRow('bench:fast', batch * BATCH + i));
          await jobs.insertMany(rows);
          ids.push(rows.map(({ _id }) => _id));
        });
        const kept = !keeps
          ? undefined
          : await timed(batches, (batch) => {
              const operations = ids[batch]!.map((_id) => ({
                updateOne: { filter: { _id, status: 'PENDING' as const }, update: doneUpdate(new Date(), WEEK_MS) },
              }));
              return jobs.bulkWrite(operations, { ordered: false });
            });
        const deleted = await timed(batches, (batch) =>
          jobs.deleteMany({ _id: { $in: ids[batch]! }, status: keeps ? 'DONE' : 'PENDING' }),
        );
        return {
          value: deleted,
          counts: { 'µs/row inserted': inserted, ...(kept !== undefined && { 'µs/row kept': kept }) },
        };
      },
    });
    try {
      const sides = [
        side('no index', () => false),
        side('its own three', (name) => ITS_OWN.has(name)),
        side('all', () => true),
        side('all, kept as DONE', () => true, true),
      ];
      const measured = await interleave(sides, context.rounds, context.say);
      return { cases: measured.flatMap(casesOf), ratios: [], notes: [`${JOB_INDEXES.length} indexes in all`] };
    } finally {
      await dropAndClose(connection);
    }
  },
};

/** µs a row. */
async function timed(batches: number, work: (batch: number) => Promise<unknown>): Promise<number> {
  const began = performance.now();
  for (let batch = 0; batch < batches; batch++) await work(batch);
  return ((performance.now() - began) * 1_000) / (batches * BATCH);
}
