/** Size and time limits of a bulk request. */

/** The number of jobs changed per transaction. */
export const BULK_BATCH_SIZE = 100;
/** How long a batch's transaction is retried after write conflicts. */
export const BULK_CONFLICT_RETRY = { conflicts_ms: 1_000 } as const;
/**
 * How long a bulk request may change jobs. Then it stops and reports how many jobs remain. Proxies and clients
 * typically time out after 30 to 60 s. The response must arrive before that, or the admin would not know which jobs
 * were changed.
 */
export const CHANGE_BUDGET_MS = 10_000;
/** How long a bulk request may count the remaining jobs. Then it stops and reports its count as a lower bound. */
export const COUNT_BUDGET_MS = 5_000;
