/** Chooses the due jobs that a pod claims: the most urgent ones that fit the pod, target and `max_running` limits. */

export interface Candidate {
  readonly _id: { toHexString(): string };
  readonly target: string;
  readonly code: string;
  /** The concurrency group that `max_running` applies to. Defaults to the job's code; see `groupOfKey`. */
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
  /** Running jobs per concurrency group (code or key), across all pods. */
  readonly running: ReadonlyMap<string, number>;
}

/** This pod's rank among the `count` pods that claim jobs. */
export interface Share {
  readonly rank: number;
  readonly count: number;
}

/**
 * Reduces claim conflicts. In a backlog all pods read the same jobs, but only one pod can claim each. So a pod claims
 * only its own share, chosen by job id, if that fills at least half of its free slots. Otherwise it claims any job, so
 * the share of a busy or crashed pod still runs. Higher-priority jobs are claimed from any share.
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

/** Chooses jobs by priority, then due time, then age. Skips jobs whose target or concurrency group is full. */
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
 * Returns the jobs that fit under `maxRunning`, in fair order: the group with the fewest running jobs comes first, even
 * if another group has more urgent jobs.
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
  // The sort is stable, so jobs with the same turn stay in order of urgency.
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

/** Job codes cannot contain NUL, so a slot name never collides with another code. */
const SEPARATOR = '\0';

export const groupOf = ({ group, code }: Pick<Candidate, 'group' | 'code'>): string => group ?? code;

const OF_TARGET = `${SEPARATOR}key of `;

/** The concurrency group of a key, for targets with `running_per: 'key'`. It cannot collide with a job code. */
export const groupOfKey = (target: string, key: string): string => `${key}${OF_TARGET}${target}`;

/** Returns a job's concurrency group: its key if the target has `running_per: 'key'`, otherwise its code. */
export const concurrencyGroupOf = (
  target: { readonly name: string; readonly running_per?: 'code' | 'key' | undefined } | undefined,
  { code, key = '' }: { readonly code: string; readonly key?: string | undefined },
): string => (target?.running_per === 'key' ? groupOfKey(target.name, key) : code);

/** The inverse of `groupOfKey`: extracts the keys from the groups that belong to this target. */
export function keysOf(target: string, groups: Iterable<string>): string[] {
  const end = `${OF_TARGET}${target}`;
  return [...groups].filter((group) => group.endsWith(end)).map((group) => group.slice(0, -end.length));
}

/** Returns the concurrency group of a slot name, by removing the slot number. */
export const groupOfSlot = (slot: string): string => {
  const end = slot.lastIndexOf(SEPARATOR);
  return end >= 0 && /^\d+$/.test(slot.slice(end + 1)) ? slot.slice(0, end) : slot;
};

/** Names a concurrency slot: `<code>` for the first slot and `<code>\0<n>` for slot n. */
export const concurrencySlotName = (code: string, slot: number): string =>
  slot === 1 ? code : `${code}${SEPARATOR}${slot}`;

/** Returns the names of a code's free concurrency slots, lowest first. */
export function listFreeSlots(code: string, maxRunning: number, taken: ReadonlySet<string>): string[] {
  return Array.from({ length: maxRunning }, (_, index) => concurrencySlotName(code, index + 1)).filter(
    (slot) => !taken.has(slot),
  );
}
