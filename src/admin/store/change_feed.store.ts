/** One cheap question: has anything changed since the last one? */
import type { mongo } from 'mongoose';
import type { JobsCollections } from '../../jobs/store/collections.js';

export interface Marks {
  /** Id of the newest job. */
  jobs?: string;
  /** When a job last went DEAD. */
  dead?: string;
  /** The last change by an admin, and the last pause or resumption by the engine. */
  changes?: string;
}

/** Reads the top of three indexes, and the rows of targets that were ever paused. */
export async function readMarks({ jobs, audit, targets }: JobsCollections): Promise<Marks> {
  const pipeline = [
    { $sort: { _id: -1 } },
    { $limit: 1 },
    { $project: { _id: 0, what: { $literal: 'jobs' }, mark: '$_id' } },
    unionOf(jobs, [
      { $match: { status: 'DEAD' } },
      { $sort: { status: 1, closed_at: -1, _id: -1 } },
      { $limit: 1 },
      { $project: { _id: 0, what: { $literal: 'dead' }, mark: '$closed_at' } },
    ]),
    unionOf(audit, [
      { $sort: { _id: -1 } },
      { $limit: 1 },
      { $project: { _id: 0, what: { $literal: 'changes' }, mark: '$_id' } },
    ]),
    unionOf(targets, [
      { $group: { _id: null, mark: { $max: '$since' } } },
      { $project: { _id: 0, what: { $literal: 'changes' }, mark: 1 } },
    ]),
  ];
  const rows = await jobs.aggregate<{ what: keyof Marks; mark: mongo.ObjectId | Date }>(pipeline).toArray();
  const marks: Marks = {};
  for (const { what, mark } of rows) {
    const text = mark instanceof Date ? mark.toISOString() : mark.toHexString();
    marks[what] = [marks[what], text].filter(Boolean).join(' ');
  }
  return marks;
}

const unionOf = ({ collectionName }: { readonly collectionName: string }, pipeline: object[]): object => ({
  $unionWith: { coll: collectionName, pipeline },
});
