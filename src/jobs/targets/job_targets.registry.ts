/** The targets that this pod knows, registered before the loops start. Rows of other targets are left to other pods. */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError, SidelaneError } from '../../common/errors.js';
import { callSite } from '../../common/setup/call_site.js';
import { knownNames } from '../../common/setup/did_you_mean.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import type { JobLane, JsonValue } from '../jobs.types.js';
import { checkedTarget, checkScope } from './target_check.js';
import type { JobTargetOptions, RegisteredTarget } from './target_options.js';
import type { JobTargetRef } from './target_ref.js';

@Injectable()
export class JobTargetsRegistry {
  private readonly targets = new Map<string, RegisteredTarget>();
  /** Run by other pods: this one enqueues to them and no more. */
  private readonly elsewhere = new Map<string, RegisteredTarget>();
  /** For messages: `by Announcer.run`, `at src/orders.ts:12`. */
  private readonly places = new Map<string, string>();

  constructor(@Inject(JOBS_CONFIG) private readonly config: JobsConfig) {}

  /** Throws `duplicate_target` on a repeated name and `invalid_target` on a declaration that cannot work. */
  register<Received = JsonValue>(
    declared: JobTargetOptions<NoInfer<Received>> & JobTargetRef<unknown, Received>,
    place = callSite(this.register),
  ): void {
    const options = declared as unknown as JobTargetOptions; // what is stored has the type that the target names
    const { name } = options;
    const first = this.places.get(name);
    if (first !== undefined) {
      throw new SidelaneError('duplicate_target', `target ${name} is registered twice: ${first}, and ${place}`, 'name');
    }
    const target = checkedTarget(options, this.config);
    checkScope(target, this.targets.values());
    this.targets.set(name, target);
    this.places.set(name, place);
  }

  get(name: string): RegisteredTarget | undefined {
    return this.targets.get(name);
  }

  /** For declared schedules, once another pod is known to run this one: its slots are taken here too from now on. */
  runsElsewhere(name: string, lane: JobLane): void {
    const handler = (): Promise<never> => Promise.reject(new Error(`${name} runs on other pods`));
    this.elsewhere.set(name, checkedTarget({ name, lane, handler }, this.config));
  }

  /** Throws `unknown_target`. */
  require(name: string, field = 'target'): RegisteredTarget {
    const target = this.targets.get(name) ?? this.elsewhere.get(name);
    if (target) return target;
    const message = `target ${JSON.stringify(name)} is not registered on this pod`;
    throw new InvalidInputError('unknown_target', message + knownNames(String(name), [...this.targets.keys()]), field);
  }

  /** Sorted by name. */
  all(): RegisteredTarget[] {
    return [...this.targets.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  inLane(lane: JobLane): RegisteredTarget[] {
    return [...this.targets.values()].filter((target) => target.lane === lane);
  }

  hasLossy(): boolean {
    return [...this.targets.values()].some((target) => target.lossy);
  }
}
