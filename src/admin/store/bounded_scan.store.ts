/**
 * Finds rows by conditions that no index covers, without reading a whole backlog: one call examines at most `look` rows
 * of an index range, in the index's order, however few of them match. It tells where it stopped, and the next call goes
 * on behind that row.
 */
import type { mongo, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

/** A row's place in the order of a look. */
export type Place = Pick<JobDoc, '_id' | 'closed_at'>;

export interface Look {
  /** Conditions that the index `hint` covers in this order. */
  readonly range: mongo.Filter<JobDoc>;
  readonly hint: string;
  /** Default: by `_id`. */
  readonly by?: 'closed_at';
  readonly order: 1 | -1;
  /** Begins behind this row. */
  readonly behind?: Place | undefined;
  /** Most rows that one call examines. */
  readonly look: number;
  /** Passes over rows that have all these values. */
  readonly without?: Readonly<Record<string, string>> | undefined;
}

export interface Found<T> {
  readonly rows: T[];
  /** More rows may match behind this one. Missing: there are no rows behind it. */
  readonly looked_to?: Place;
}

export async function findWithin<T extends Place>(
  { jobs }: JobsCollections,
  look: Look,
  matching: mongo.Filter<JobDoc>,
  { skip = 0, limit, projection }: { skip?: number; limit: number; projection: mongo.BSON.Document },
): Promise<Found<T>> {
  const { hint, without } = look;
  const narrowed = Object.keys(matching).length > 0 || without !== undefined;
  const found = narrowed
    ? jobs.aggregate<T>(
        [
          ...windowOf(look),
          { $match: { ...matching, ...(without && { $nor: [without] }) } },
          ...(skip > 0 ? [{ $skip: skip }] : []),
          { $limit: limit },
          { $project: projection },
        ],
        { hint },
      )
    : jobs.find<T>(rangeOf(look), { projection, sort: sortOf(look), skip, ...oneBatch(limit), hint });
  const rows = await found.toArray();
  if (rows.length === limit) return { rows, looked_to: placeOf(rows.at(-1)!) };
  return narrowed ? { rows, ...(await edgeOf(jobs, look)) } : { rows };
}

/** Counts the matches among the next `look` rows. The same command counts the rows it examined. */
export async function countWithin(
  { jobs }: JobsCollections,
  look: Look,
  matching: mongo.Filter<JobDoc>,
): Promise<{ count: number; looked_to?: Place }> {
  const { by, order, without } = look;
  const conditions = [...asExpressions(matching), ...(without ? [{ $not: [{ $and: equalTo(without) }] }] : [])];
  const pipeline = [
    ...windowOf(look),
    {
      $group: {
        _id: null,
        looked_at: { $sum: 1 },
        edge: { [order === 1 ? '$max' : '$min']: { ...(by && { closed_at: '$closed_at' }), _id: '$_id' } },
        count: { $sum: conditions.length > 0 ? { $cond: [{ $and: conditions }, 1, 0] } : 1 },
      },
    },
  ];
  const [found] = await jobs
    .aggregate<{ looked_at: number; edge: Place; count: number }>(pipeline, { hint: look.hint })
    .toArray();
  if (!found) return { count: 0 };
  return { count: found.count, ...(found.looked_at === look.look && { looked_to: found.edge }) };
}

const equalTo = (values: Readonly<Record<string, string>>): object[] =>
  Object.entries(values).map(([name, value]) => ({ $eq: [`$${name}`, { $literal: value }] }));

/** Turns `{ field: { $operator: value } }` into expressions. As in a filter, a missing field matches nothing but a `$not`. */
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

function windowOf(look: Look): object[] {
  return [{ $match: rangeOf(look) }, { $sort: sortOf(look) }, { $limit: look.look }];
}

const sortOf = ({ by, order }: Look): Record<string, 1 | -1> => ({ ...(by && { [by]: order }), _id: order });

const placeOf = ({ _id, closed_at }: Place): Place => ({ _id, ...(closed_at && { closed_at }) });

/** A cursor may have been made for a list that reaches further. */
function nearer(
  order: 1 | -1,
  a: Types.ObjectId | undefined,
  b: Types.ObjectId | undefined,
): Types.ObjectId | undefined {
  if (!a || !b) return a ?? b;
  return a.toHexString() > b.toHexString() === (order === 1) ? a : b;
}

function rangeOf({ range, by, order, behind }: Look): mongo.Filter<JobDoc> {
  const beyond = order === 1 ? '$gt' : '$lt';
  if (!by) {
    const own = range._id as { $gt?: Types.ObjectId; $lt?: Types.ObjectId } | undefined;
    const edge = nearer(order, behind?._id, own?.[beyond]);
    return edge ? { ...range, _id: { ...own, [beyond]: edge } } : range;
  }
  if (!behind?.closed_at) return range;
  const closed_at = range.closed_at as object | undefined;
  const { _id, closed_at: at } = behind;
  const further = [{ closed_at: { [beyond]: at } }, { _id: { [beyond]: _id } }];
  return { ...range, closed_at: { ...closed_at, [`${beyond}e`]: at }, $or: further } as mongo.Filter<JobDoc>;
}

/** The last of the `look` examined rows, if there were that many. Answered from the index alone. */
async function edgeOf(jobs: JobsCollections['jobs'], look: Look): Promise<{ looked_to?: Place }> {
  const { by, hint } = look;
  const options = {
    projection: { _id: 1, ...(by && { [by]: 1 }) },
    sort: sortOf(look),
    skip: look.look - 1,
    hint,
  } as const;
  const [edge] = await jobs.find(rangeOf(look), { ...options, ...oneBatch(1) }).toArray();
  return edge ? { looked_to: placeOf(edge) } : {};
}
