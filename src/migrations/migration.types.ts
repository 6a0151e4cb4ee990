/** Types for migration steps. The upgrade rules are in docs/upgrading.md. */
import type { mongo } from 'mongoose';
import type { JobsCollections } from '../jobs/store/collections.js';

export interface MigrationDatabase extends JobsCollections {
  /** If the application does not import `SchedulesModule`, this collection may belong to the application. */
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
   * - `online`: older pods keep working. Runs at boot, and must not depend on a `manual` step.
   * - `manual`: removes something that older pods need. Runs through `npx sidelane migrate` after they have stopped.
   * - `offline`: old and new pods cannot share the database. Runs at boot after the older pods have stopped.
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
