/** Size and time limits of a bulk request. */

/** The number of jobs changed per transaction. */
export const BULK_BATCH_SIZE = 100;
/** How long a batch's transaction is retried after write conflicts. */
export const BULK_CONFLICT_RETRY = { conflicts_ms: 1_000 } as const;
/**
 * After this time, a request stops changing jobs and reports how many remain. Proxies and clients typically time out
 * after 30 to 60 s, and the admin would then not know what was changed.
 */
export const CHANGE_BUDGET_MS = 10_000;
/** After this time, counting stops and the result is reported as a lower bound. */
export const COUNT_BUDGET_MS = 5_000;
