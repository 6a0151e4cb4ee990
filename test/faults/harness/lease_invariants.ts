/** Checks that pods run jobs only under a valid partition lease or claim, and that exclusive jobs do not overlap. */
import { groupBy, type Evidence, type Run, type Violation } from './scenario_run_data.js';

/** Each pod estimates the database clock separately, and the estimate is imprecise on a busy machine. */
const CLOCK_TOLERANCE_MS = 1_000;

export function checkOwnership(evidence: Evidence, runs: readonly Run[]): Violation[] {
  return [
    ...findStartsWithoutLease(runs),
    ...findStartsWithShortLease(runs),
    ...findStartsUnderOldLease(runs),
    ...findStartsAfterTakeover(evidence, runs),
    ...findOverlappingRuns(evidence, runs),
  ];
}

/** Fast lane: only the owner of a partition may start its jobs. */
function findStartsWithoutLease(runs: readonly Run[]): Violation[] {
  return runs
    .filter(({ leaseToken }) => leaseToken === 'none')
    .map(({ n, pod }) => ({ invariant: 'owner', text: `${n} started on ${pod} without a partition lease` }));
}

/** A job may start only under an unexpired lease. On the fast lane, the lease must also outlast the handler timeout. */
function findStartsWithShortLease(runs: readonly Run[]): Violation[] {
  return runs
    .filter(
      (run) => run.leaseToken !== 'none' && (isClaimed(run) || run.partition !== undefined) && run.leaseLeftMs! < 0,
    )
    .map(({ n, pod, leaseLeftMs }) => ({
      invariant: 'owner',
      text: `${n} started on ${pod} with a lease margin of ${leaseLeftMs} ms`,
    }));
}

const isClaimed = ({ target }: Run): boolean => target.startsWith('long:') || target.startsWith('schedule:');

/** Fast lane: after a job has started under a new lease of a partition, no job may start under an older lease. */
function findStartsUnderOldLease(runs: readonly Run[]): Violation[] {
  const violations: Violation[] = [];
  const fast = runs.filter(({ partition }) => partition !== undefined);
  for (const [partition, ofPartition] of groupBy(fast, (run) => String(run.partition))) {
    const replaced = new Set<string>();
    let current: string | undefined;
    for (const { leaseToken, n, pod } of ofPartition) {
      if (leaseToken === current) continue;
      if (replaced.has(leaseToken!)) {
        violations.push({
          invariant: 'owner',
          text: `${n} started on ${pod} under an old lease of partition ${partition}`,
        });
      }
      if (current !== undefined) replaced.add(current);
      current = leaseToken;
    }
  }
  return violations;
}

/** Fast lane: after a new lease of a partition was seen in the database, no job may start under an older lease. */
function findStartsAfterTakeover({ leaseTokens }: Evidence, runs: readonly Run[]): Violation[] {
  const ofPartition = groupBy(leaseTokens, ({ partition }) => String(partition));
  const replacedAt = new Map<string, number>();
  for (const list of ofPartition.values()) {
    // The map key includes the partition, because a pod acquires several partitions with one lease token and may lose
    // them at different times.
    list.slice(1).forEach(({ at, partition }, index) => replacedAt.set(`${partition} ${list[index]!.leaseToken}`, at));
  }
  return runs
    .filter(({ partition, leaseToken, at }) => at > (replacedAt.get(`${partition} ${leaseToken}`) ?? Infinity))
    .map(({ n, pod, partition, at, leaseToken }) => {
      const late = Math.round(at - replacedAt.get(`${partition} ${leaseToken}`)!);
      return {
        invariant: 'owner',
        text: `${n} started on ${pod} ${late} ms after partition ${partition} got a new lease`,
      };
    });
}

/**
 * Finds forbidden overlaps: two runs of one long-lane job, or two exclusive jobs of the same job type (`code`).
 *
 * If the scenario injects pod faults, the first run may fail to renew its lease. The second run may then start as soon
 * as the first run's initial lease has expired. Without pod faults, no overlap is allowed.
 */
function findOverlappingRuns({ pods, healthyPods }: Evidence, runs: readonly Run[]): Violation[] {
  const endOf = new Map(pods.map(({ name, endedAt }) => [name, endedAt]));
  const exclusive = runs.filter(({ target }) => target === 'long:exclusive' || target.startsWith('schedule:'));
  const claimed = runs.filter(({ target }) => target.startsWith('long:') && target !== 'long:exclusive');
  const groups = [
    ...groupBy(exclusive, ({ key, target }) => key ?? target),
    ...groupBy(claimed, ({ n, target }) => `${n} of ${target}`),
  ];
  const validUntil = (run: Run): number => (healthyPods ? Infinity : run.at + run.leaseLeftMs! - CLOCK_TOLERANCE_MS);
  return groups.flatMap(([code, codeRuns]) =>
    codeRuns.flatMap((run, index): Violation[] => {
      const overlapping = codeRuns.slice(0, index).find((other) => {
        const ended = Math.min(other.ended?.at ?? Infinity, endOf.get(other.pod) ?? Infinity);
        return run.at < Math.min(ended, validUntil(other));
      });
      if (!overlapping) return [];
      return [
        {
          invariant: 'exclusive',
          text: `${run.n} on ${run.pod} overlapped with ${overlapping.n} on ${overlapping.pod} (${code})`,
        },
      ];
    }),
  );
}
