/**
 * Detects the data format of a database and runs its pending migration steps.
 *
 * The database stores a format number. A pod can use the database only if it supports that format. A migration may have
 * `online` steps (run at boot) and `manual` steps (run from the CLI). In that case the number does not increase until
 * the `manual` steps run, so older pods can still restart during a rolling deploy.
 */
import { BootError } from '../common/errors.js';
import { MIGRATIONS } from './migration_steps.js';
import { hasJobsCollection, readMeta, recordProgress } from './data_format_version.store.js';
import { FORMAT_2_STEPS, hasFormat1Index } from './upgrade_to_format_2.store.js';
import type { MigrationCatalog, MigrationDatabase, MigrationStep } from './migration.types.js';
import { waitForOlderPods, type OlderPodsWait } from './check_pod_versions.js';

export interface MigrationStatus {
  readonly format: number;
  /** The steps that have not completed yet, in execution order. */
  readonly pending: readonly MigrationStep[];
}

export interface MigrateOptions extends OlderPodsWait {
  /** Whether to also run the steps with mode `manual`, which pods do not run at boot. */
  readonly manual: boolean;
  /** Creates what the steps need: the engine's indexes and the document in `job_meta`. */
  prepare(): Promise<void>;
  /** Called before each step. */
  onStep?(step: MigrationStep): void;
}

export class Migrator {
  constructor(
    private readonly database: MigrationDatabase,
    private readonly catalog: MigrationCatalog = MIGRATIONS,
  ) {}

  /**
   * Throws `format_too_new` if the database has a newer data format than this release supports. Call this method before
   * other checks. They could mistake documents in a newer format for the application's own data.
   */
  async refuseNewerFormat(): Promise<void> {
    const { format = 0 } = (await readMeta(this.database)) ?? {};
    if (format <= this.catalog.format) return;
    throw new BootError(
      'format_too_new',
      `the database has format ${format}, but this Sidelane release supports formats up to ${this.catalog.format}. ` +
        'A newer release has migrated it: upgrade Sidelane (docs/upgrading.md).',
    );
  }

  /** Returns the current format and the pending steps. Read-only. */
  async status(): Promise<MigrationStatus> {
    const { database, catalog } = this;
    const meta = await readMeta(database);
    if (await hasFormat1Index(database)) return { format: 1, pending: catalog.steps };
    if (meta?.format !== undefined) {
      return { format: meta.format, pending: catalog.steps.filter(({ id }) => !meta.migrations?.includes(id)) };
    }
    const isNew = !meta && !(await hasJobsCollection(database));
    const format = isNew ? catalog.format : await this.detectUnrecordedFormat();
    return { format, pending: catalog.steps.filter((step) => step.format > format) };
  }

  /** Runs the pending steps. Throws `old_pods_live`, before any write, if a step would break a running pod. */
  async migrate(options: MigrateOptions): Promise<void> {
    const { database, catalog } = this;
    const { format, pending } = await this.status();
    const due = pending.filter(({ mode }) => options.manual || mode !== 'manual');
    const required = due.findLast(({ mode }) => mode !== 'online')?.format;
    if (required !== undefined) await waitForOlderPods(database, required, options);
    await options.prepare();

    // If a step would break older pods, store its format number before any step runs. An older pod then cannot boot on
    // a half-migrated database.
    const complete = catalog.steps.filter((step) => !pending.includes(step)).map(({ id }) => id);
    await recordProgress(database, required ?? format, complete);
    // An older pod may have booted while the indexes were being built.
    if (required !== undefined) await waitForOlderPods(database, required, options);
    for (const step of due) {
      options.onStep?.(step);
      await step.apply(database);
      await recordProgress(database, format, [step.id]);
    }
    const deferred = pending.find((step) => !due.includes(step));
    const reached = deferred ? deferred.format - 1 : catalog.format;
    if (reached > format) await recordProgress(database, reached);
  }

  /**
   * Detects the data format of a database that stores no format number. The indexes of format 1 may be missing, because
   * an operator dropped them or restored a backup without them. So this method also checks the documents.
   */
  private async detectUnrecordedFormat(): Promise<1 | 2> {
    for (const step of FORMAT_2_STEPS) if ((await step.count(this.database)) > 0) return 1;
    return 2;
  }
}
