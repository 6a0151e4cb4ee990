/**
 * The maximum time that a shutdown takes after the grace period, even if something hangs:
 * - 1 s to wait for aborted handlers;
 * - 1 s to write their outcomes;
 * - 0.5 s to finish the last lease renewal;
 * - 0.5 s to release the partitions;
 * - 0.5 s to finish a scheduler tick;
 * - 0.5 s to close the connections.
 */
export const SHUTDOWN_MARGIN_MS = 4_000;

/** How long to wait for aborted handlers to stop, and then again for their outcomes to be written. */
export const ABORT_TIMEOUT_MS = 1_000;

/**
 * Timeout of each database command at the end of a shutdown. A hanging database must not delay the exit, and leases
 * that were not released expire anyway.
 */
export const FINAL_COMMAND_TIMEOUT_MS = 500;
