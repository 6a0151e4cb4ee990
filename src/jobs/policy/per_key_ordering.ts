/**
 * Decides which fast-lane jobs of a page (the result of one query) may run, and splits them into batches.
 *
 * A page is sorted by (order_key, version, _id). For each ordering key, the page starts at the first waiting job and
 * skips no job. So one rule keeps the order within a key: run the jobs in sequence, and stop at the first job that is
 * not due. That job (the head) blocks the later jobs of the same key (its followers).
 */
export interface OrderedJob {
  readonly order_key: string;
  readonly next_run_at: Date;
  readonly crashes: number;
  readonly bytes: number;
}

export interface HeldKey<T> {
  readonly head: T;
  /** True if `head` blocks a job that is due, or if the next page may have more jobs with the same ordering key. */
  readonly may_have_due_followers: boolean;
}

export interface PagePlan<T> {
  /** The jobs that may run now, as one ordered list per key. */
  readonly sequences: readonly (readonly T[])[];
  readonly held: readonly HeldKey<T>[];
}

export function planPage<T extends OrderedJob>(page: readonly T[], now: Date, full: boolean): PagePlan<T> {
  const sequences: T[][] = [];
  const held: HeldKey<T>[] = [];
  for (let start = 0; start < page.length;) {
    let end = start + 1;
    while (end < page.length && page[end]!.order_key === page[start]!.order_key) end++;
    const jobs = page.slice(start, end);
    const mayContinue = full && end === page.length;
    const firstWaiting = jobs.findIndex((job) => job.next_run_at > now);
    const runnable = firstWaiting < 0 ? jobs : jobs.slice(0, firstWaiting);
    if (runnable.length > 0) sequences.push(runnable);
    if (firstWaiting >= 0) {
      const followers = jobs.slice(firstWaiting + 1);
      const due = followers.some((job) => job.next_run_at <= now);
      held.push({ head: jobs[firstWaiting]!, may_have_due_followers: due || mayContinue });
    }
    start = end;
  }
  return { sequences, held };
}

interface SortableJob extends OrderedJob {
  readonly _id: { toHexString(): string };
  readonly version: number;
}

/** Inserts each blocker (a dead job that blocks its ordering key) into the page, at its position in the sort order. */
export function insertBlockers<T extends SortableJob>(page: readonly T[], blockers: readonly T[]): T[] {
  const jobs = [...page];
  for (const blocker of blockers) {
    const first = jobs.findIndex(({ order_key }) => order_key === blocker.order_key);
    if (first < 0) continue;
    let at = first;
    while (at < jobs.length && jobs[at]!.order_key === blocker.order_key && isBefore(jobs[at]!, blocker)) at++;
    jobs.splice(at, 0, blocker);
  }
  return jobs;
}

const isBefore = (a: SortableJob, b: SortableJob): boolean =>
  a.version < b.version || (a.version === b.version && a._id.toHexString() < b._id.toHexString());

const HOUR_MS = 3_600_000;

/**
 * Returns when to recheck the jobs that a dead job blocks. Rechecks happen every hour, counted from the dead job's
 * creation. They are needed because the application may remove `after_dead: 'block'` from the target, and no event
 * reports that.
 *
 * The time is deterministic. When an admin retries or skips the dead job, the engine computes the time again and uses
 * it to find and release the blocked jobs.
 */
export function nextBlockedKeyCheck({ _id }: { readonly _id: { getTimestamp(): Date } }, now: Date): Date {
  const createdAt = _id.getTimestamp().getTime();
  return new Date(createdAt + (Math.floor((now.getTime() - createdAt) / HOUR_MS) + 1) * HOUR_MS);
}

export interface BatchLimits {
  readonly max_rows: number;
  readonly max_bytes: number;
  /** Maximum number of jobs with the same key in one batch. Default: unlimited. */
  readonly max_per_key?: number;
}

/**
 * Takes the next batch from `sequences` (one list of jobs per ordering key), and returns the remaining jobs as `rest`.
 * A job for which `isSuspect` is true gets a batch of its own, so that its failure or crash is not counted against
 * other jobs.
 */
export function takeBatch<T extends OrderedJob>(
  sequences: readonly (readonly T[])[],
  limits: BatchLimits,
  isSuspect: (job: T) => boolean,
): { batch: T[][]; rest: (readonly T[])[] } {
  const batch: T[][] = [];
  const rest: (readonly T[])[] = [];
  let count = 0;
  let bytes = 0;
  let closed = false;
  for (const sequence of sequences) {
    let taken = 0;
    while (!closed && taken < Math.min(sequence.length, limits.max_per_key ?? Infinity)) {
      const job = sequence[taken]!;
      const alone = isSuspect(job);
      const fits = count < limits.max_rows && bytes + job.bytes <= limits.max_bytes;
      if (count > 0 && (alone || !fits)) {
        closed = true;
        break;
      }
      count++;
      bytes += job.bytes;
      taken++;
      if (alone) closed = true;
    }
    if (taken > 0) batch.push(sequence.slice(0, taken));
    if (taken === 0) rest.push(sequence);
    else if (taken < sequence.length) rest.push(sequence.slice(taken));
  }
  return { batch, rest };
}
