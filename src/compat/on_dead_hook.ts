/** Backward compatibility with release 3b865df: supports the deprecated target option `on_dead`. */
import type { JobTargetOptions } from '../jobs/targets/target_options.js';

/**
 * Returns the target options with an `on_end` hook that calls the deprecated `on_dead` hook when a job becomes DEAD. If
 * the target also has its own `on_end`, both hooks run in the same transaction.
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
