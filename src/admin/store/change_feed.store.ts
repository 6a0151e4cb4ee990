/** Reads the change tokens: a few values that the change feed polls to detect changes cheaply. */
import type { mongo } from 'mongoose';
import type * as Api from '../contract/index.js';
import type { JobsCollections } from '../../jobs/store/collections.js';

/**
 * Reads the values that show whether data has changed (change tokens). One aggregation reads all four: the newest job,
 * the most recent dead job, the newest audit entry, and the last time that a target was paused or resumed.
 */
export async function readChangeTokens({ jobs, audit, targets }: JobsCollections): Promise<Api.ChangeTokens> {
  const pipeline = [
    { $sort: { _id: -1 } },
    { $limit: 1 },
    { $project: { _id: 0, kind: { $literal: 'jobs' }, token: '$_id' } },
    unionOf(jobs, [
      { $match: { status: 'DEAD' } },
      { $sort: { status: 1, closed_at: -1, _id: -1 } },
      { $limit: 1 },
      { $project: { _id: 0, kind: { $literal: 'dead' }, token: '$closed_at' } },
    ]),
    unionOf(audit, [
      { $sort: { _id: -1 } },
      { $limit: 1 },
      { $project: { _id: 0, kind: { $literal: 'changes' }, token: '$_id' } },
    ]),
    unionOf(targets, [
      { $group: { _id: null, token: { $max: '$since' } } },
      { $project: { _id: 0, kind: { $literal: 'changes' }, token: 1 } },
    ]),
  ];
  const docs = await jobs.aggregate<{ kind: keyof Api.ChangeTokens; token: mongo.ObjectId | Date }>(pipeline).toArray();
  const tokens: Api.ChangeTokens = {};
  for (const { kind, token } of docs) {
    const text = token instanceof Date ? token.toISOString() : token.toHexString();
    tokens[kind] = [tokens[kind], text].filter(Boolean).join(' ');
  }
  return tokens;
}

const unionOf = ({ collectionName }: { readonly collectionName: string }, pipeline: object[]): object => ({
  $unionWith: { coll: collectionName, pipeline },
});
