/** Database queries and resets that only the testing helpers use. */
import { nextSlot } from '../schedules/next_run_time.js';
import type { ScheduleDoc } from '../schedules/schedules.schema.js';
import type { SchedulesCollections } from '../schedules/schedules.store.js';
import type { JobsCollections } from '../jobs/store/collections.js';
import type { JobDoc } from '../jobs/store/jobs.schema.js';

/** Returns the jobs of one target, or of all targets, in enqueue order. */
export function findJobs({ jobs }: JobsCollections, target?: string): Promise<JobDoc[]> {
  return jobs.find(target === undefined ? {} : { target }, { sort: { _id: 1 } }).toArray();
}

/** Returns two future times: when the next waiting job becomes due, and when the next running job's claim expires. */
export async function findNextDueTimes({ jobs }: JobsCollections, now: Date): Promise<(Date | undefined)[]> {
  const later = { $gt: now };
  const [waiting, running] = await Promise.all([
    jobs.findOne({ status: 'PENDING', next_run_at: later }, { sort: { next_run_at: 1 } }),
    jobs.findOne({ status: 'RUNNING', lease_until: later }, { sort: { lease_until: 1 } }),
  ]);
  return [waiting?.next_run_at, running?.lease_until];
}

/** Returns the targets that have due jobs. */
export function dueTargets({ jobs }: JobsCollections, now: Date): Promise<string[]> {
  return jobs.distinct('target', { status: 'PENDING', next_run_at: { $lte: now } });
}

/**
 * Removes the pod records and partition leases that a killed test process left behind. On a fake clock, those leases
 * would never expire.
 */
export async function resetPods({ partitions, workers }: JobsCollections): Promise<void> {
  await workers.deleteMany({});
  await partitions.updateMany({ owner: { $ne: null } }, { $set: { owner: null, lease_until: null, inflight: [] } });
}

/** The schedule fields that record past runs, in `$unset` format. */
const RUN_HISTORY_FIELDS: Readonly<Partial<Record<keyof ScheduleDoc, ''>>> = {
  last_slot_at: '',
  last_run_at: '',
  last_run: '',
  last_success_at: '',
  last_job: '',
  last_skipped_at: '',
  last_skip_reason: '',
  runs: '',
};

/**
 * Clears the run history of all schedules and computes their next run from `now`. An earlier test may have left their
 * next run days in the future or in the past.
 */
export async function resetSchedules({ schedules }: SchedulesCollections, now: Date): Promise<void> {
  const docs = await schedules.find().toArray();
  await Promise.all(
    docs.map(({ _id, last_slot_at: _, ...schedule }) =>
      schedules.updateOne({ _id }, { $set: { next_run_at: nextSlot(schedule, now) }, $unset: RUN_HISTORY_FIELDS }),
    ),
  );
}

/**
 * Deletes all jobs, target pauses and rate-limit usage. Keeps the sequence counters of `nextVersion()`, because the
 * application's documents already contain versions from those counters.
 */
export async function resetJobs({ jobs, targets, rateLimits }: JobsCollections): Promise<void> {
  await Promise.all([jobs.deleteMany({}), targets.deleteMany({}), rateLimits.deleteMany({})]);
}
