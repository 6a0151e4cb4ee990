/** The steps from format 1 (release 3b865df) to format 2 (release 1025ff6). */
import { fieldOf } from '../common/errors.js';
import { createIndexes } from '../common/mongo/indexes.js';
import { findForeignDocuments } from '../common/mongo/collection_name_conflicts.store.js';
import { SCHEDULE_INDEXES } from '../schedules/schedules.schema.js';
import { reconstructDeath, type DeadJob } from './infer_dead_job_cause.js';
import type { MigrationDatabase, MigrationStep, StepAction } from './migration.types.js';
import { dropIndex, updateInBatches } from './migration_helpers.store.js';

const UNAUTHORIZED = 13;
const IS_A_VIEW = 166;

async function ownsSchedules({ schedules }: MigrationDatabase): Promise<boolean> {
  const fields = ['code', 'cron', 'enabled', 'missed_slot_policy'];
  return (await findForeignDocuments({ collection: schedules, fields })) === undefined;
}

/**
 * Wraps a migration action so that it does nothing if the `schedules` collection belongs to the application, or if this
 * database user cannot read the collection.
 */
function onOwnSchedules(action: StepAction): StepAction {
  const count = async (database: MigrationDatabase): Promise<number> => {
    try {
      return (await ownsSchedules(database)) ? await action.count(database) : 0;
    } catch (error) {
      if ([UNAUTHORIZED, IS_A_VIEW].includes(fieldOf(error, 'code') as number)) return 0;
      throw error;
    }
  };
  return {
    count,
    async apply(database): Promise<void> {
      if ((await count(database)) > 0) await action.apply(database);
    },
  };
}

const dropDueIndex = dropIndex('schedules', 'due', { next_run_at: 1 });
const dropGlobalDedupeIndex = dropIndex('jobs', 'dedupe_given', { dedupe_key: 1 });

/**
 * True if the index `dedupe_given` exists. In that case the database still needs the migration to format 2. The last
 * migration step drops this index. A pod that uses format 1 creates it at every boot, even on a migrated database.
 */
export async function hasFormat1Index(database: MigrationDatabase): Promise<boolean> {
  return (await dropGlobalDedupeIndex.count(database)) > 0;
}

const STEPS: readonly Omit<MigrationStep, 'format' | 'mode'>[] = [
  {
    id: 'rate_limit_tickets',
    description: 'rename `slots` to `tickets` in rate limits',
    ...updateInBatches({
      collection: 'rateLimits',
      filter: { slots: { $exists: true } },
      // A document has both `slots` and `tickets` if old and new pods have used it. The entries of both arrays count
      // against the rate limit, so merge them.
      update: () => [
        { $set: { tickets: { $concatArrays: ['$slots', { $ifNull: ['$tickets', []] }] } } },
        { $unset: 'slots' },
      ],
    }),
  },
  {
    id: 'dead_job_cause',
    description: 'add the cause of failure to DEAD jobs',
    ...updateInBatches<DeadJob>({
      collection: 'jobs',
      filter: { status: 'DEAD', 'death.group': { $exists: false } },
      index: 'admin',
      fields: ['target', 'code', 'last_error', 'history', 'closed_at'],
      update: (job) => ({ $set: { death: reconstructDeath(job) } }),
    }),
  },
  {
    id: 'cancel_request_actor',
    description: 'rename `by` to `actor` in cancel requests',
    ...updateInBatches({
      collection: 'jobs',
      filter: { status: 'RUNNING', 'cancel_requested.by': { $exists: true } },
      index: 'admin',
      update: () => ({ $rename: { 'cancel_requested.by': 'cancel_requested.actor' } }),
    }),
  },
  {
    id: 'schedule_target',
    description: 'add `target` to schedules',
    ...onOwnSchedules(
      updateInBatches<{ code: string }>({
        collection: 'schedules',
        filter: { target: { $exists: false } },
        fields: ['code'],
        update: ({ code }) => ({ $set: { target: `schedule:${code}` } }),
      }),
    ),
  },
  {
    id: 'schedule_last_run',
    description: 'rename `last_run.at` to `last_run.started_at` in schedules',
    ...onOwnSchedules(
      updateInBatches<{ last_run: { at: Date; result: string } }>({
        collection: 'schedules',
        filter: { 'last_run.at': { $exists: true } },
        fields: ['last_run'],
        update: ({ last_run }) => ({
          $rename: { 'last_run.at': 'last_run.started_at' },
          ...(last_run.result === 'success' && { $max: { last_success_at: last_run.at } }),
        }),
      }),
    ),
  },
  {
    id: 'replace_schedule_index',
    description: 'replace the index `due` of schedules with `next_slots`',
    ...onOwnSchedules({
      count: dropDueIndex.count,
      async apply(database): Promise<void> {
        await createIndexes(database.schedules, SCHEDULE_INDEXES);
        await dropDueIndex.apply(database);
      },
    }),
  },
  {
    id: 'drop_dead_index',
    description: 'drop the unused index `dead` of jobs',
    ...dropIndex('jobs', 'dead', { status: 1, target: 1, _id: -1 }),
  },
  {
    id: 'drop_global_dedupe_index',
    description: 'drop the index `dedupe_given` of jobs, so that a dedupe key applies per target',
    ...dropGlobalDedupeIndex,
  },
];

export const FORMAT_2_STEPS: readonly MigrationStep[] = STEPS.map((step) => ({ ...step, format: 2, mode: 'offline' }));
