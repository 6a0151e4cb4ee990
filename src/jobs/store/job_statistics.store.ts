/**
 * Job statistics in `job_history`: one document per target and minute, and one per target and hour. The target `''`
 * holds the totals of all targets. Pods only increment the counters.
 */
import type { mongo } from 'mongoose';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import { isDuplicateKey, writeErrorsOf } from '../../common/mongo/driver_errors.js';
import { emptyHistoryCounts, type HistoryCounts } from '../policy/job_statistics_counters.js';
import type { JobsCollections } from './collections.js';
import type { HistoryDoc, HistoryStep } from './jobs.schema.js';

const HOUR_MS = 3_600_000;
const KEEP_MS = { minute: 24 * HOUR_MS, hour: 14 * 24 * HOUR_MS } as const;

/** Maximum number of data points that one query returns. It is enough for a full day at one point per minute. */
const MAX_POINTS = 1_500;
/** Maximum number of per-minute documents that are read for the last hour's statistics, across all targets. */
const MAX_RECENT_DOCS = 20_000;

export const startOfStep = (step: HistoryStep, at: Date): Date =>
  new Date(at.getTime() - (at.getTime() % (step === 'hour' ? HOUR_MS : 60_000)));

/**
 * Builds the `_id` of a statistics document. Target names contain no spaces, so the ids of one target and step (minute
 * or hour) are adjacent and sort by time.
 */
const idOf = (target: string, step: HistoryStep, at: Date): string => `${target} ${step} ${at.toISOString()}`;

export interface TargetMinuteStats {
  readonly target: string;
  readonly at: Date;
  readonly happened: HistoryCounts;
}

/**
 * Adds the counts to the stored statistics in one command. If two pods upsert the same new document, one gets a
 * duplicate key error. That pod then repeats the failed upsert.
 */
export async function addToHistory({ history }: JobsCollections, minutes: readonly TargetMinuteStats[]): Promise<void> {
  const operations = minutes.flatMap((minute) => [buildIncrement(minute, 'minute'), buildIncrement(minute, 'hour')]);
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

function buildIncrement(
  { target, at, happened }: TargetMinuteStats,
  step: HistoryStep,
): mongo.AnyBulkWriteOperation<HistoryDoc> {
  const begin = startOfStep(step, at);
  const expire_at = new Date(begin.getTime() + KEEP_MS[step]);
  const added = Object.entries(flattenCounters(happened)).filter(([, count]) => count > 0);
  return {
    updateOne: {
      filter: { _id: idOf(target, step, begin) },
      update: { $inc: Object.fromEntries(added), $setOnInsert: { target, step, at: begin, expire_at } },
      upsert: true,
    },
  };
}

function flattenCounters({
  enqueued,
  succeeded,
  dead,
  failed,
  run_ms,
  wait_ms,
}: HistoryCounts): Record<string, number> {
  const numbers: Record<string, number> = { enqueued, succeeded, dead };
  for (const [name, count] of Object.entries(failed)) numbers[`failed.${name}`] = count;
  run_ms.forEach((count, index) => (numbers[`run_ms.${index}`] = count));
  wait_ms.forEach((count, index) => (numbers[`wait_ms.${index}`] = count));
  return numbers;
}

export interface HistoryPoint extends HistoryCounts {
  at: Date;
}

/** Reads the statistics of one target, or the totals (`''`), oldest first. Intervals without activity are omitted. */
export async function readHistory(
  { history }: JobsCollections,
  { target, step, from, to }: { target: string; step: HistoryStep; from: Date; to: Date },
): Promise<HistoryPoint[]> {
  const ids = { $gte: idOf(target, step, startOfStep(step, from)), $lt: idOf(target, step, to) };
  const docs = await history.find({ _id: ids }, { sort: { _id: 1 }, ...oneBatch(MAX_POINTS), hint: '_id_' }).toArray();
  return docs.map((doc) => ({ at: doc.at, ...countersOf(doc) }));
}

/** Returns the per-minute statistics of all targets, starting at the given time. */
export async function readSince(
  { history }: JobsCollections,
  since: Date,
): Promise<{ target: string; happened: HistoryCounts }[]> {
  // All per-minute documents have the same retention, so the TTL index also orders them by time.
  const expire_at = { $gte: new Date(startOfStep('minute', since).getTime() + KEEP_MS.minute) };
  const recent = { step: 'minute', at: { $gte: startOfStep('minute', since) }, expire_at } as const;
  const docs = await history.find(recent, { ...oneBatch(MAX_RECENT_DOCS), hint: 'expiry' }).toArray();
  return docs.map((doc) => ({ target: doc.target, happened: countersOf(doc) }));
}

/** A counter that was never incremented is missing from the document and defaults to 0. */
function countersOf({
  enqueued = 0,
  succeeded = 0,
  dead = 0,
  failed = {},
  run_ms = {},
  wait_ms = {},
}: HistoryDoc): HistoryCounts {
  const counts = (found: Readonly<Record<string, number>>): number[] =>
    emptyHistoryCounts().run_ms.map((_, index) => found[index] ?? 0);
  return { enqueued, succeeded, dead, failed, run_ms: counts(run_ms), wait_ms: counts(wait_ms) };
}
