/** Size and time limits of a bulk request. */

/** The number of jobs changed per transaction. */
export const BULK_BATCH_SIZE = 100;
/** How long a batch's transaction is retried after write conflicts. */
export const BULK_CONFLICT_RETRY = { conflicts_ms: 1_000 } as const;
/**
 * After this time, a bulk request stops changing jobs and reports how many remain. The response must arrive before a
 * proxy or client times out, typically after 30 to 60 s. Otherwise the admin would not know what was changed.
 */
export const CHANGE_BUDGET_MS = 10_000;
/** After this time, a bulk request stops counting the jobs that remain and reports the count as a lower bound. */
export const COUNT_BUDGET_MS = 5_000;
