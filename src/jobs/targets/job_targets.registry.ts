import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError, SidelaneError } from '../../common/errors.js';
import { callSite } from '../../common/setup/call_site.js';
import { formatKnownNames } from '../../common/setup/did_you_mean.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import type { JobLane, JsonValue } from '../jobs.types.js';
import { validateTarget, checkScope } from './validate_target.js';
import type { JobTargetOptions, RegisteredTarget } from './target_options.js';
import type { JobTargetRef } from './define_target.js';

/** The targets of this pod. Register them before the workers start. Jobs of other targets are left to other pods. */
@Injectable()
export class JobTargetsRegistry {
  private readonly targets = new Map<string, RegisteredTarget>();
  /** Targets that this pod can enqueue to, but that only other pods run. */
  private readonly remoteTargets = new Map<string, RegisteredTarget>();
  /** Where each target was registered, for error messages: `by Announcer.run` or `at src/orders.ts:12`. */
  private readonly callSites = new Map<string, string>();

  constructor(@Inject(JOBS_CONFIG) private readonly config: JobsConfig) {}

  /**
   * Registers a target and its handler without a decorator. Throws `duplicate_target` if the name is taken, and
   * `invalid_target` for invalid options. The second argument describes the call site for error messages.
   */
  register<Received = JsonValue>(
    declared: JobTargetOptions<NoInfer<Received>> & JobTargetRef<unknown, Received>,
    place = callSite(this.register),
  ): void {
    const options = declared as unknown as JobTargetOptions; // stored payloads are trusted to have the declared type
    const { name } = options;
    const first = this.callSites.get(name);
    if (first !== undefined) {
      throw new SidelaneError('duplicate_target', `target ${name} is registered twice: ${first}, and ${place}`, 'name');
    }
    const target = validateTarget(options, this.config);
    checkScope(target, this.targets.values());
    this.targets.set(name, target);
    this.callSites.set(name, place);
  }

  /** Returns the target, or `undefined` if it is not registered on this pod. */
  get(name: string): RegisteredTarget | undefined {
    return this.targets.get(name);
  }

  /** Lets this pod enqueue jobs for the target of a cron schedule whose handler exists only on other pods. */
  runsElsewhere(name: string, lane: JobLane): void {
    const handler = (): Promise<never> => Promise.reject(new Error(`${name} runs on other pods`));
    this.remoteTargets.set(name, validateTarget({ name, lane, handler }, this.config));
  }

  /** Returns a target that this pod can enqueue to. Throws `unknown_target` if there is none with this name. */
  require(name: string, field = 'target'): RegisteredTarget {
    const target = this.targets.get(name) ?? this.remoteTargets.get(name);
    if (target) return target;
    const message = `target ${JSON.stringify(name)} is not registered on this pod`;
    throw new InvalidInputError(
      'unknown_target',
      message + formatKnownNames(String(name), [...this.targets.keys()]),
      field,
    );
  }

  /** Returns all registered targets, sorted by name. */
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
