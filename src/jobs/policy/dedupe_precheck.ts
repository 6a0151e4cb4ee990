/**
 * Decides whether a bulk enqueue in a transaction first checks for existing `dedupe_key`s. The check costs a round
 * trip, but without it a duplicate key forces a retry of the whole transaction. So the check is skipped for a target
 * that has had no recent duplicates, and enabled again at the next duplicate.
 */

/**
 * The check for existing dedupe keys is skipped after this many consecutive enqueues without a duplicate. So at most 1
 * in 50 transactions is retried because the check was skipped.
 */
const SKIP_CHECK_AFTER = 50;

export class DedupePrecheck {
  private readonly cleanStreaks = new Map<string, number>();

  isNeeded(targets: ReadonlySet<string>): boolean {
    for (const target of targets) if ((this.cleanStreaks.get(target) ?? 0) < SKIP_CHECK_AFTER) return true;
    return false;
  }

  recordDuplicate(targets: ReadonlySet<string>): void {
    for (const target of targets) this.cleanStreaks.set(target, 0);
  }

  recordNoDuplicate(targets: ReadonlySet<string>): void {
    for (const target of targets) this.cleanStreaks.set(target, (this.cleanStreaks.get(target) ?? 0) + 1);
  }
}
