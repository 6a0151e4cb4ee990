/** Backward compatibility: supports the deprecated target option `on_dead`. */
import type { JobTargetOptions } from '../jobs/targets/target_options.js';

/**
 * Implements the deprecated `on_dead` hook through `on_end`. The returned options have an `on_end` hook that calls
 * `on_dead` when a job becomes DEAD. If the target defines both hooks, they run in the same transaction.
 */
export function withOnDead(options: JobTargetOptions): JobTargetOptions {
  if (!options.on_dead) return options;
  return {
    ...options,
    async on_end(job, end, tx): Promise<void> {
      if (end.state === 'dead') await options.on_dead!(job, tx);
      await options.on_end?.(job, end, tx);
    },
  };
}
