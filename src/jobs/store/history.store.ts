/**
 * `job_history`: one document per target and minute, and one per target and hour; those of the target `''` are of all
 * together. Pods add their numbers, nobody replaces any.
 */
import type { mongo } from 'mongoose';
import { oneBatch } from '../../common/mongo/one_batch.js';
import { isDuplicateKey, writeErrorsOf } from '../../common/mongo/write_errors.js';
import { nothing, type Happened } from '../policy/history.js';
import type { JobsCollections } from './collections.js';
import type { HistoryDoc, HistoryStep } from './jobs.schema.js';

const HOUR_MS = 3_600_000;
const KEEP_MS = { minute: 24 * HOUR_MS, hour: 14 * 24 * HOUR_MS } as const;

/** More than a day has minutes. */
const MOST_POINTS = 1_500;
/** Of all targets in an hour. */
const MOST_RECENT = 20_000;

export const beginningOf = (step: HistoryStep, at: Date): Date =>
  new Date(at.getTime() - (at.getTime() % (step === 'hour' ? HOUR_MS : 60_000)));

/** No target has a blank in its name: ids of one target and step stand together, in the order of time. */
const idOf = (target: string, step: HistoryStep, at: Date): string => `${target} ${step} ${at.toISOString()}`;

export interface Minute {
  readonly target: string;
  readonly at: Date;
  readonly happened: Happened;
}

/**
 * One command. Two pods may insert the same document at the same time: of a duplicate the server has added nothing, so it
 * is sent again.
 */
export async function addToHistory({ history }: JobsCollections, minutes: readonly Minute[]): Promise<void> {
  const operations = minutes.flatMap((minute) => [additionOf(minute, 'minute'), additionOf(minute, 'hour')]);
  try {
    await history.bulkWrite(operations, { ordered: false });
  } catch (error) {
    if (!isDuplicateKey(error)) throw error;
    await history.bulkWrite(
      writeErrorsOf(error).map(({ index }) => operations[index]!),
      { ordered: false },
    );
  }
}

function additionOf({ target, at, happened }: Minute, step: HistoryStep): mongo.AnyBulkWriteOperation<HistoryDoc> {
  const begin = beginningOf(step, at);
  const expire_at = new Date(begin.getTime() + KEEP_MS[step]);
  const added = Object.entries(numbersOf(happened)).filter(([, count]) => count > 0);
  return {
    updateOne: {
      filter: { _id: idOf(target, step, begin) },
      update: { $inc: Object.fromEntries(added), $setOnInsert: { target, step, at: begin, expire_at } },
      upsert: true,
    },
  };
}

function numbersOf({ enqueued, succeeded, dead, failed, run_ms, wait_ms }: Happened): Record<string, number> {
  const numbers: Record<string, number> = { enqueued, succeeded, dead };
  for (const [name, count] of Object.entries(failed)) numbers[`failed.${name}`] = count;
  run_ms.forEach((count, index) => (numbers[`run_ms.${index}`] = count));
  wait_ms.forEach((count, index) => (numbers[`wait_ms.${index}`] = count));
  return numbers;
}

export interface HistoryPoint extends Happened {
  at: Date;
}

/** Of one target, or of all together (`''`); the oldest first. Steps in which nothing happened are missing. */
export async function readHistory(
  { history }: JobsCollections,
  { target, step, from, to }: { target: string; step: HistoryStep; from: Date; to: Date },
): Promise<HistoryPoint[]> {
  const ids = { $gte: idOf(target, step, beginningOf(step, from)), $lt: idOf(target, step, to) };
  const rows = await history.find({ _id: ids }, { sort: { _id: 1 }, ...oneBatch(MOST_POINTS), hint: '_id_' }).toArray();
  return rows.map((row) => ({ at: row.at, ...happenedIn(row) }));
}

/** By target: everything since then. */
export async function readSince(
  { history }: JobsCollections,
  since: Date,
): Promise<{ target: string; happened: Happened }[]> {
  // Documents of one step live for the same time, so the index by which they expire has them in order.
  const expire_at = { $gte: new Date(beginningOf('minute', since).getTime() + KEEP_MS.minute) };
  const recent = { step: 'minute', at: { $gte: beginningOf('minute', since) }, expire_at } as const;
  const rows = await history.find(recent, { ...oneBatch(MOST_RECENT), hint: 'expiry' }).toArray();
  return rows.map((row) => ({ target: row.target, happened: happenedIn(row) }));
}

/** A number that nobody has added to is missing. */
function happenedIn({
  enqueued = 0,
  succeeded = 0,
  dead = 0,
  failed = {},
  run_ms = {},
  wait_ms = {},
}: HistoryDoc): Happened {
  const counts = (found: Readonly<Record<string, number>>): number[] =>
    nothing().run_ms.map((_, index) => found[index] ?? 0);
  return { enqueued, succeeded, dead, failed, run_ms: counts(run_ms), wait_ms: counts(wait_ms) };
}
