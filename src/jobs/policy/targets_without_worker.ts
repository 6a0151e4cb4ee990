/** Finds targets that have stored jobs but that no live pod can run. */
import type { JobLane } from '../jobs.types.js';

/** A target's name, and the lane in which its jobs are waiting. */
export interface NamedTarget {
  readonly name: string;
  readonly lane?: JobLane;
}

/**
 * Combines the target names of stored jobs into one list. `names.abandoned` holds the targets of running jobs whose
 * claim expired long ago. Their entries have no `lane`, because any pod with the target can recover those jobs, even if
 * it runs the target in the other lane.
 */
export function namedTargets(names: {
  readonly fast: readonly string[];
  readonly long: readonly string[];
  readonly abandoned: readonly string[];
}): NamedTarget[] {
  return [
    ...names.fast.map((name) => ({ name, lane: 'fast' }) as const),
    ...names.long.map((name) => ({ name, lane: 'long' }) as const),
    ...names.abandoned.map((name) => ({ name })),
  ];
}

/**
 * Returns the targets whose jobs no live pod can run, because no pod has registered the target in the lane where the
 * jobs wait. `known` maps each target of a live pod to its lanes.
 */
export function unknownTargets(
  named: readonly NamedTarget[],
  known: ReadonlyMap<string, ReadonlySet<JobLane>>,
): string[] {
  const labels = named.flatMap(({ name, lane }) => {
    const lanes = known.get(name);
    if (!lanes) return [name];
    return lane === undefined || lanes.has(lane) ? [] : [`${name} (in the ${lane} lane)`];
  });
  return [...new Set(labels)].sort();
}
