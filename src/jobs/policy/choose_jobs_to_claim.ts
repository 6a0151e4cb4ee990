/**
 * Chooses which due jobs a pod claims: the most urgent ones that fit within the pod's concurrency, the target's
 * concurrency and `max_running`.
 */

export interface Candidate {
  readonly _id: { toHexString(): string };
  readonly target: string;
  readonly code: string;
  /** The group of jobs that share one `max_running` limit. By default, this is the job type (`code`). */
  readonly group?: string;
  readonly priority: number;
  readonly next_run_at: Date;
}

export interface ClaimLimits {
  /** Free concurrency slots on this pod. */
  readonly slots: number;
  /** Free concurrency slots per target on this pod. */
  readonly perTarget: ReadonlyMap<string, number>;
  /** `max_running` of the targets that have one. */
  readonly maxRunning: ReadonlyMap<string, number>;
  /** Number of running jobs in each concurrency group (a job type or an ordering key), across all pods. */
  readonly running: ReadonlyMap<string, number>;
}

/** This pod's rank among the `count` pods that claim jobs. */
export interface Share {
  readonly rank: number;
  readonly count: number;
}

/**
 * Returns the jobs that this pod should try to claim. In a backlog, all pods read the same jobs, but only one pod can
 * claim each job. To reduce conflicts, each pod gets a share of the jobs, based on the job ids.
 *
 * Normally the pod takes its own share, plus any jobs with a higher priority. If its share would fill less than half of
 * its free concurrency slots, the pod takes jobs from all shares. So the jobs of a busy or crashed pod still run.
 *
 * `jobs` must be sorted with the most urgent first.
 */
export function selectOwnShare<T extends Candidate>(jobs: readonly T[], slots: number, share: Share): readonly T[] {
  if (share.count === 1) return jobs;
  const isOwn = (job: T): boolean => Number.parseInt(job._id.toHexString().slice(-4), 16) % share.count === share.rank;
  const own = jobs.filter(isOwn);
  const last = own[Math.min(slots, own.length) - 1];
  if (!last || own.length < slots / 2) return jobs;
  return jobs.filter((job) => job.priority > last.priority || isOwn(job));
}

/**
 * Chooses the jobs to claim, by priority, then due time, then age. Skips a job if its target's concurrency or its
 * `max_running` limit is used up.
 */
export function planClaims<T extends Candidate>(candidates: readonly T[], limits: ClaimLimits): T[] {
  const left = new Map(limits.perTarget);
  const running = new Map(limits.running);
  const chosen: T[] = [];
  for (const job of [...candidates].sort(byUrgency)) {
    if (chosen.length >= limits.slots) break;
    const slots = left.get(job.target) ?? 0;
    if (slots <= 0) continue;
    const maxRunning = limits.maxRunning.get(job.target);
    if (maxRunning !== undefined) {
      const taken = running.get(groupOf(job)) ?? 0;
      if (taken >= maxRunning) continue;
      running.set(groupOf(job), taken + 1);
    }
    left.set(job.target, slots - 1);
    chosen.push(job);
  }
  return chosen;
}

/**
 * Returns the jobs that fit within the per-group limit `maxRunning`, in fair order. Jobs of the concurrency group with
 * the fewest running jobs come first, even if another group has more urgent jobs.
 */
export function orderFairly<T extends Candidate>(
  candidates: readonly T[],
  running: ReadonlyMap<string, number>,
  maxRunning: number,
): T[] {
  const taken = new Map(running);
  const turns = [...candidates].sort(byUrgency).map((job) => {
    const turn = taken.get(groupOf(job)) ?? 0;
    taken.set(groupOf(job), turn + 1);
    return { job, turn };
  });
  // `turn` is the job's position within its group. The sort is stable, so equal positions stay in order of urgency.
  return turns
    .filter(({ turn }) => turn < maxRunning)
    .sort((a, b) => a.turn - b.turn)
    .map(({ job }) => job);
}

/** Comparator: highest priority first, then earliest due time, then oldest id. */
export function byUrgency(a: Candidate, b: Candidate): number {
  return (
    b.priority - a.priority ||
    a.next_run_at.getTime() - b.next_run_at.getTime() ||
    (a._id.toHexString() < b._id.toHexString() ? -1 : 1)
  );
}

/** A job type (`code`) cannot contain NUL, so a name that contains this separator never collides with a job type. */
const SEPARATOR = '\0';

export const groupOf = ({ group, code }: Pick<Candidate, 'group' | 'code'>): string => group ?? code;

const OF_TARGET = `${SEPARATOR}key of `;

/**
 * Returns the name of the group of jobs that share one `max_running` limit, for targets with `running_per: 'key'`.
 * Other targets use the job type (`code`) as the group name. The two kinds of names never collide.
 */
export const groupOfKey = (target: string, key: string): string => `${key}${OF_TARGET}${target}`;

/**
 * Returns the group whose `max_running` limit applies to a job: its ordering key if the target has
 * `running_per: 'key'`, otherwise its job type (`code`).
 */
export const concurrencyGroupOf = (
  target: { readonly name: string; readonly running_per?: 'code' | 'key' | undefined } | undefined,
  { code, key = '' }: { readonly code: string; readonly key?: string | undefined },
): string => (target?.running_per === 'key' ? groupOfKey(target.name, key) : code);

/** Extracts the ordering keys from the concurrency group names that belong to this target. Other names are ignored. */
export function keysOf(target: string, groups: Iterable<string>): string[] {
  const end = `${OF_TARGET}${target}`;
  return [...groups].filter((group) => group.endsWith(end)).map((group) => group.slice(0, -end.length));
}

/** Returns the group's name from the name of one of its `max_running` slots, by removing the slot number. */
export const groupOfSlot = (slot: string): string => {
  const end = slot.lastIndexOf(SEPARATOR);
  return end >= 0 && /^\d+$/.test(slot.slice(end + 1)) ? slot.slice(0, end) : slot;
};

/**
 * Each running job holds one of its group's `max_running` numbered slots. Returns the name of a slot: `<code>` for the
 * first slot and `<code>\0<n>` for slot n.
 */
export const concurrencySlotName = (code: string, slot: number): string =>
  slot === 1 ? code : `${code}${SEPARATOR}${slot}`;

/** Returns the names of the free concurrency slots of one concurrency group (`code`), lowest slot number first. */
export function listFreeSlots(code: string, maxRunning: number, taken: ReadonlySet<string>): string[] {
  return Array.from({ length: maxRunning }, (_, index) => concurrencySlotName(code, index + 1)).filter(
    (slot) => !taken.has(slot),
  );
}
