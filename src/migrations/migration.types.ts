/** Types for migration steps. The upgrade rules are in docs/upgrading.md. */
import type { mongo } from 'mongoose';
import type { JobsCollections } from '../jobs/store/collections.js';

export interface MigrationDatabase extends JobsCollections {
  /** An application that does not import `SchedulesModule` may keep its own data in a collection with this name. */
  readonly schedules: mongo.Collection;
}

export interface StepAction {
  /** The number of documents or indexes left to change, up to `MAX_COUNT`. Writes nothing. */
  count(database: MigrationDatabase): Promise<number>;
  /**
   * Must be idempotent. No lock protects a step: several pods may run it concurrently, a pod may be killed after any
   * write, and a pod that finished first may already be running jobs.
   */
  apply(database: MigrationDatabase): Promise<void>;
}

export interface MigrationStep extends StepAction {
  /** Stored in the database when the step is complete. Never rename it. */
  readonly id: string;
  /** The data format that this step migrates the database to. */
  readonly format: number;
  /**
   * When the step runs, and how it affects pods of older releases:
   * - `online`: The step runs at boot, and older pods keep working. It must not depend on a `manual` step.
   * - `manual`: The step removes something that older pods need. An operator runs it with `npx sidelane migrate` after
   *   those pods have stopped.
   * - `offline`: Old and new pods cannot share the database. The step runs at boot after the older pods have stopped.
   */
  readonly mode: 'online' | 'manual' | 'offline';
  /** Printed by the CLI. */
  readonly description: string;
}

/** The data format of a release, and the ordered steps that migrate a database to it. */
export interface MigrationCatalog {
  readonly format: number;
  readonly steps: readonly MigrationStep[];
}

export const MAX_COUNT = 10_000;
