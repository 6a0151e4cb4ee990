/** Finds targets that have stored jobs but that no live pod can run. */
import type { JobLane } from '../jobs.types.js';

/** A target's name, and the lane in which its jobs are waiting. */
export interface NamedTarget {
  readonly name: string;
  readonly lane?: JobLane;
}

/**
 * Lists the targets of stored jobs. Targets of abandoned jobs get no lane, because they can be recovered in either
 * lane.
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
 * Returns the targets that no live pod has registered in the lane of their jobs. `known` maps the targets of live pods
 * to their lanes.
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
