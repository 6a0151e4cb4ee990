/** Every migration step, in the order in which the steps run. Append new steps at the end. */
import { DATA_FORMAT } from '../jobs/store/jobs.schema.js';
import { FORMAT_2_STEPS } from './upgrade_to_format_2.store.js';
import type { MigrationCatalog } from './migration.types.js';

/** Data format 3 needs no migration steps: it only adds the format number to `job_meta` and `job_workers`. */
export const MIGRATIONS: MigrationCatalog = { format: DATA_FORMAT, steps: FORMAT_2_STEPS };
