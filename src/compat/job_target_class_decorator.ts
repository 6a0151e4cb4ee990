/** Backward compatibility: supports `@JobTarget` as a class decorator. */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { BootError } from '../common/errors.js';
import type { BatchAnswer, Job, JobContext } from '../jobs/jobs.types.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import type { JobTargetDeclaration } from '../jobs/targets/define_target.js';

/**
 * A class decorated with `@JobTarget`. It must implement either `handle` or `handleBatch`, but not both.
 *
 * @deprecated Decorate the method with `@JobTarget` or `@BatchTarget` instead.
 */
export interface JobTargetProvider {
  handle?(job: Job, context: JobContext): Promise<unknown>;
  handleBatch?(jobs: readonly Job[], context: JobContext): Promise<BatchAnswer>;
}

const declarations = new WeakMap<object, JobTargetDeclaration>();

/** Extends a method decorator so that it can decorate a class too. */
export function alsoOnClass(
  declaration: JobTargetDeclaration,
  onMethod: MethodDecorator,
): ClassDecorator & MethodDecorator {
  return (target: object, name?: string | symbol, descriptor?: PropertyDescriptor): void => {
    if (name === undefined) declarations.set(target, declaration);
    else onMethod(target, name, descriptor!);
  };
}

@Injectable()
export class ClassTargetsExplorer implements OnModuleInit {
  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
  ) {}

  onModuleInit(): void {
    // Register each instance only once. With `useExisting`, Nest lists the same instance under two injection tokens.
    const seen = new Set<unknown>();
    for (const wrapper of this.discovery.getProviders()) {
      const instance = wrapper.instance as JobTargetProvider | null | undefined;
      const type = instance?.constructor ?? wrapper.metatype;
      const declaration = type && declarations.get(type);
      if (!declaration || seen.has(instance)) continue;
      seen.add(instance);
      if (!instance || !wrapper.isDependencyTreeStatic() || wrapper.isTransient) {
        throw invalid(type.name, 'the provider is request-scoped or transient, expected a singleton');
      }
      this.register(declaration, instance, type.name);
    }
  }

  private register(declaration: JobTargetDeclaration, provider: JobTargetProvider, name: string): void {
    if (!provider.handle === !provider.handleBatch)
      throw invalid(name, 'expected exactly one of handle() and handleBatch()');
    const handlers = provider.handle
      ? { handler: (job: Job, context: JobContext) => provider.handle!(job, context) }
      : { batch_handler: (jobs: readonly Job[], context: JobContext) => provider.handleBatch!(jobs, context) };
    this.registry.register({ ...declaration, ...handlers }, `by ${name}`);
  }
}

function invalid(className: string, reason: string): BootError {
  return new BootError('invalid_target', `@JobTarget on ${className}: ${reason}`, 'JobTarget');
}
