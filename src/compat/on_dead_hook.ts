/** Backward compatibility with release 3b865df: supports the deprecated target option `on_dead`. */
import type { JobTargetOptions } from '../jobs/targets/target_options.js';

/** Calls `on_dead` from `on_end`. If a target has both hooks, both run in the same transaction. */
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
