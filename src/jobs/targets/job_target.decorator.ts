import { setMethodMetadata, getMethodMetadata } from '../../common/setup/find_decorated_methods.js';
import { alsoOnClass } from '../../compat/job_target_class_decorator.js';
import type { BatchJobHandler, JobHandler, JsonValue } from '../jobs.types.js';
import type { DefinedTarget } from './define_target.js';

export const TARGET_METADATA = Symbol('sidelane.job_target');

/**
 * The metadata that `@JobTarget` and `@BatchTarget` store on a method. Startup fails if a method handles two targets.
 */
export interface HandledTarget {
  readonly target: DefinedTarget;
  readonly takes: 'handler' | 'batch_handler';
}

type HandlerDecorator<Handler> = <Method extends Handler>(
  prototype: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Makes a provider's method the handler of a target:
 *
 *     const announce = defineTarget<{ no: string }>('orders:announce');
 *
 *     @JobTarget(announce)
 *     async run(job: Job<{ no: string }>, ctx: JobContext) { … }
 *
 * The compiler checks the payload type. An invalid declaration fails the startup with an error that names the method.
 * Decorating a class that implements `JobTargetProvider` is deprecated.
 */
export const JobTarget = <Received = JsonValue>(
  target: DefinedTarget<unknown, Received>,
): ClassDecorator & HandlerDecorator<JobHandler<Received>> =>
  alsoOnClass(
    target as DefinedTarget,
    createDecorator('@JobTarget', { target: target as DefinedTarget, takes: 'handler' }),
  );

/**
 * Makes a provider's method the batch handler of a fast-lane target. Within a batch, jobs with the same ordering key
 * are in order. The method returns a result per job (`BatchAnswer`), or throws to fail the whole batch.
 */
export const BatchTarget = <Received = JsonValue>(
  target: DefinedTarget<unknown, Received>,
): HandlerDecorator<BatchJobHandler<Received>> =>
  createDecorator('@BatchTarget', { target: target as DefinedTarget, takes: 'batch_handler' });

function createDecorator(decorator: string, handled: HandledTarget) {
  return (prototype: object, name: string | symbol, descriptor?: PropertyDescriptor): void => {
    const method: unknown = descriptor?.value;
    if (typeof method !== 'function')
      throw new TypeError(`${decorator}(${handled.target.name}) can only decorate a method`);
    const others = getMethodMetadata<HandledTarget[]>(prototype, name, TARGET_METADATA) ?? [];
    setMethodMetadata(prototype, name, TARGET_METADATA, [handled, ...others]);
  };
}
