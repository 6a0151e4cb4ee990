/** What one call of a bulk route may take. */

/** Rows of one transaction. */
export const SLICE_ROWS = 100;
/** How long such a transaction tries again against others that write the same rows. */
export const CONFLICTS = { conflicts_ms: 1_000 } as const;
/**
 * After this a call changes no more, and answers how many remain. Whatever stands between a person and this pod gives up after
 * half a minute or a whole one, and then nobody knows what was done.
 */
export const CALL_MS = 10_000;
/** After this a count stops, and says that there may be more. */
export const COUNT_MS = 5_000;
