/**
 * Declares a provider's method as the handler of a target:
 *
 *     const announce = defineTarget<{ no: string }>('orders:announce');
 *
 *     @JobTarget(announce)
 *     async run(job: Job<{ no: string }>, ctx: JobContext) { … }
 *
 * The compiler checks that the method takes the target's payload. A faulty declaration ends the boot, with the names of
 * class and method.
 */
import { leaveOn, leftOn } from '../../common/setup/decorated_methods.js';
import { alsoOnClass } from '../../compat/class_target.js';
import type { BatchJobHandler, JobHandler, JsonValue } from '../jobs.types.js';
import type { DefinedTarget } from './target_ref.js';

export const TARGET_METADATA = Symbol('sidelane.job_target');

/** What the decorators leave on a method; more than one entry is a mistake that the boot tells. */
export interface HandledTarget {
  readonly target: DefinedTarget;
  readonly takes: 'handler' | 'batch_handler';
}

type HandlerDecorator<Handler> = <Method extends Handler>(
  prototype: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/** The method gets one job and its context. Decorating a class that implements `JobTargetProvider` is deprecated. */
export const JobTarget = <Received = JsonValue>(
  target: DefinedTarget<unknown, Received>,
): ClassDecorator & HandlerDecorator<JobHandler<Received>> =>
  alsoOnClass(target as DefinedTarget, mark('@JobTarget', { target: target as DefinedTarget, takes: 'handler' }));

/** Fast lane: the method gets a whole batch, with the jobs of each key in order. Answers per job, or throws for all. */
export const BatchTarget = <Received = JsonValue>(
  target: DefinedTarget<unknown, Received>,
): HandlerDecorator<BatchJobHandler<Received>> =>
  mark('@BatchTarget', { target: target as DefinedTarget, takes: 'batch_handler' });

function mark(decorator: string, handled: HandledTarget) {
  return (prototype: object, name: string | symbol, descriptor?: PropertyDescriptor): void => {
    const method: unknown = descriptor?.value;
    if (typeof method !== 'function')
      throw new TypeError(`${decorator}(${handled.target.name}) can only decorate a method`);
    const others = leftOn<HandledTarget[]>(prototype, name, TARGET_METADATA) ?? [];
    leaveOn(prototype, name, TARGET_METADATA, [handled, ...others]);
  };
}
