/**
 * Bounds the cardinality of the `target` metric label. The first `MAX_TARGET_LABELS` registered targets are labelled
 * with their name. Further targets share the label `other`, and unregistered targets share the label `unknown`.
 */
import type { JobTargetsRegistry } from '../targets/job_targets.registry.js';

const MAX_TARGET_LABELS = 200;

export class TargetLabels {
  private readonly admitted = new Set<string>();

  constructor(private readonly targets: JobTargetsRegistry) {}

  of(name: string): { target: string; lane: string } {
    const target = this.targets.get(name);
    if (!target) return { target: 'unknown', lane: 'unknown' };
    const lane = target.lossy ? 'lossy' : target.lane;
    if (this.admitted.size < MAX_TARGET_LABELS) this.admitted.add(name);
    return { target: this.admitted.has(name) ? name : 'other', lane };
  }
}
