/**
 * Injects handler failures for `TestJobs.fail`, and records all other handler and engine errors so that they fail the
 * test.
 */
import { isNativeError } from 'node:util/types';
import { errorText } from '../common/errors.js';
import type { JobsEvent, JobsEvents } from '../jobs/jobs.events.js';
import type { RegisteredTarget } from '../jobs/targets/target_options.js';

interface Injection {
  readonly error: Error;
  remaining: number;
}

interface Failure {
  readonly error: Error;
  readonly fromHandler: boolean;
}

export class FailureTracker {
  private readonly injections = new Map<string, Injection[]>();
  private readonly injectedErrors = new WeakSet<Error>();
  private readonly recorded: Failure[] = [];

  constructor(events: JobsEvents) {
    events.on((event) => {
      const failure = toFailure(event);
      if (failure && !this.injectedErrors.has(failure.error)) this.recorded.push(failure);
    });
  }

  /** Makes the target's handler throw `error` instead of running. `times` is the number of calls that fail. */
  inject(target: RegisteredTarget, error: Error, times: number): void {
    this.injectedErrors.add(error);
    const injections = this.injections.get(target.name);
    if (injections) return void injections.push({ error, remaining: times });
    this.injections.set(target.name, [{ error, remaining: times }]);
    const { handler, batch_handler } = target;
    // Replace the handlers in place, because the fast-lane and long-lane workers hold a reference to this object.
    Object.assign(target, {
      ...(handler && { handler: this.wrapHandler(target.name, handler) }),
      ...(batch_handler && { batch_handler: this.wrapHandler(target.name, batch_handler) }),
    });
  }

  clearInjected(): void {
    for (const injections of this.injections.values()) injections.splice(0);
  }

  clearRecorded(): void {
    this.recorded.splice(0);
  }

  /**
   * Rethrows the first error that was recorded since `clearRecorded()`. If `allowHandlerErrors` is true, ignores errors
   * from handlers and `on_end` hooks, but still throws the engine's own errors.
   */
  throwFirst(allowHandlerErrors: boolean): void {
    const first = this.recorded.find(({ fromHandler }) => !fromHandler || !allowHandlerErrors);
    if (first) throw first.error;
  }

  private wrapHandler<Args extends unknown[], Result>(
    target: string,
    handler: (...args: Args) => Promise<Result>,
  ): (...args: Args) => Promise<Result> {
    return async (...args) => {
      const [injection] = this.injections.get(target)!;
      if (!injection) return handler(...args);
      if (--injection.remaining === 0) this.injections.get(target)!.shift();
      throw injection.error;
    };
  }
}

function toFailure(event: JobsEvent): Failure | undefined {
  if (!('error' in event) || event.error === undefined || event.type === 'redis_state') return undefined;
  const { type, error } = event;
  const fromHandler = type === 'run_ended' || type === 'on_end_failed';
  // `instanceof Error` would not work: under Jest, errors from Node's own modules belong to another realm.
  if (isNativeError(error)) return { error, fromHandler };
  return { error: new Error(`${type}: ${errorText(error)}`, { cause: error }), fromHandler };
}
