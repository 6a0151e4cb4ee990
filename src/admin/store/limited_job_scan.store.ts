/**
 * Finds jobs by conditions that no index supports, without scanning a whole backlog. Each function examines at most
 * `scan_limit` jobs in an index range, even if few of those jobs match. The result includes the position where the scan
 * stopped, so that the next call can continue there.
 */
import type { mongo, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

/** A job's position in the sort order of a scan. */
export type ScanPosition = Pick<JobDoc, '_id' | 'closed_at'>;

export interface BoundedScan {
  /** The index range to scan. This filter may use only the fields of the index that `hint` names. */
  readonly range: mongo.Filter<JobDoc>;
  readonly hint: string;
  /** The sort field. Default: `_id`. */
  readonly by?: 'closed_at';
  readonly order: 1 | -1;
  /** The scan starts after this position. */
  readonly after?: ScanPosition | undefined;
  /** The maximum number of jobs that one call examines. */
  readonly scan_limit: number;
  /** Excludes jobs that have all of these field values. */
  readonly without?: Readonly<Record<string, string>> | undefined;
}

export interface ScanResult<T> {
  readonly docs: T[];
  /** The position where the scan stopped. Absent if it reached the end of the range. */
  readonly scanned_to?: ScanPosition;
}

export async function scanJobs<T extends ScanPosition>(
  { jobs }: JobsCollections,
  scan: BoundedScan,
  matching: mongo.Filter<JobDoc>,
  { skip = 0, limit, projection }: { skip?: number; limit: number; projection: mongo.BSON.Document },
): Promise<ScanResult<T>> {
  const { hint, without } = scan;
  const hasUnindexedConditions = Object.keys(matching).length > 0 || without !== undefined;
  const found = hasUnindexedConditions
    ? jobs.aggregate<T>(
        [
          ...scanStages(scan),
          { $match: { ...matching, ...(without && { $nor: [without] }) } },
          ...(skip > 0 ? [{ $skip: skip }] : []),
          { $limit: limit },
          { $project: projection },
        ],
        { hint },
      )
    : jobs.find<T>(rangeOf(scan), { projection, sort: sortOf(scan), skip, ...oneBatch(limit), hint });
  const docs = await found.toArray();
  if (docs.length === limit) return { docs, scanned_to: positionOf(docs.at(-1)!) };
  return hasUnindexedConditions ? { docs, ...(await findScanEnd(jobs, scan)) } : { docs };
}

/** Examines up to `scan_limit` jobs and counts those that match. Also returns the position where the scan stopped. */
export async function countInScan(
  { jobs }: JobsCollections,
  scan: BoundedScan,
  matching: mongo.Filter<JobDoc>,
): Promise<{ count: number; scanned_to?: ScanPosition }> {
  const { by, order, without } = scan;
  const conditions = [...asExpressions(matching), ...(without ? [{ $not: [{ $and: equalTo(without) }] }] : [])];
  const pipeline = [
    ...scanStages(scan),
    {
      $group: {
        _id: null,
        scanned: { $sum: 1 },
        edge: { [order === 1 ? '$max' : '$min']: { ...(by && { closed_at: '$closed_at' }), _id: '$_id' } },
        count: { $sum: conditions.length > 0 ? { $cond: [{ $and: conditions }, 1, 0] } : 1 },
      },
    },
  ];
  const [found] = await jobs
    .aggregate<{ scanned: number; edge: ScanPosition; count: number }>(pipeline, { hint: scan.hint })
    .toArray();
  if (!found) return { count: 0 };
  return { count: found.count, ...(found.scanned === scan.scan_limit && { scanned_to: found.edge }) };
}

const equalTo = (values: Readonly<Record<string, string>>): object[] =>
  Object.entries(values).map(([name, value]) => ({ $eq: [`$${name}`, { $literal: value }] }));

/**
 * Converts a query filter of the form `{ field: { $operator: value } }` to aggregation expressions. As in a query
 * filter, a document that lacks the field matches only a `$not` condition.
 */
function asExpressions(matching: mongo.Filter<JobDoc>): object[] {
  return Object.entries(matching).flatMap(([name, given]): object[] => {
    const { $not: not, ...operators } = given as { $not?: object };
    if (not) return [{ $not: [{ $and: asExpressions({ [name]: not }) }] }];
    const compared = Object.entries(operators).map(([operator, value]) => ({
      [operator]: [`$${name}`, { $literal: value as unknown }],
    }));
    return [{ $gt: [`$${name}`, null] }, ...compared];
  });
}

function scanStages(scan: BoundedScan): object[] {
  return [{ $match: rangeOf(scan) }, { $sort: sortOf(scan) }, { $limit: scan.scan_limit }];
}

const sortOf = ({ by, order }: BoundedScan): Record<string, 1 | -1> => ({ ...(by && { [by]: order }), _id: order });

const positionOf = ({ _id, closed_at }: ScanPosition): ScanPosition => ({ _id, ...(closed_at && { closed_at }) });

/**
 * Returns the more restrictive of two `_id` bounds. One bound comes from the filter, and the other from the pagination
 * cursor. The cursor can be outside the filter's range if it came from a request with a wider filter.
 */
function tighterBound(
  order: 1 | -1,
  a: Types.ObjectId | undefined,
  b: Types.ObjectId | undefined,
): Types.ObjectId | undefined {
  if (!a || !b) return a ?? b;
  return a.toHexString() > b.toHexString() === (order === 1) ? a : b;
}

function rangeOf({ range, by, order, after }: BoundedScan): mongo.Filter<JobDoc> {
  const operator = order === 1 ? '$gt' : '$lt';
  if (!by) {
    const idRange = range._id as { $gt?: Types.ObjectId; $lt?: Types.ObjectId } | undefined;
    const edge = tighterBound(order, after?._id, idRange?.[operator]);
    return edge ? { ...range, _id: { ...idRange, [operator]: edge } } : range;
  }
  if (!after?.closed_at) return range;
  const closed_at = range.closed_at as object | undefined;
  const { _id, closed_at: at } = after;
  const further = [{ closed_at: { [operator]: at } }, { _id: { [operator]: _id } }];
  return { ...range, closed_at: { ...closed_at, [`${operator}e`]: at }, $or: further } as mongo.Filter<JobDoc>;
}

/**
 * Returns the position of the last job that the scan may examine. Returns no position if the range has fewer than
 * `scan_limit` jobs. This query reads only the index, not the documents.
 */
async function findScanEnd(jobs: JobsCollections['jobs'], scan: BoundedScan): Promise<{ scanned_to?: ScanPosition }> {
  const { by, hint } = scan;
  const options = {
    projection: { _id: 1, ...(by && { [by]: 1 }) },
    sort: sortOf(scan),
    skip: scan.scan_limit - 1,
    hint,
  } as const;
  const [edge] = await jobs.find(rangeOf(scan), { ...options, ...oneBatch(1) }).toArray();
  return edge ? { scanned_to: positionOf(edge) } : {};
}
