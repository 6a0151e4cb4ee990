/**
 * Some decorators, such as `@Schedule`, only work if the application imports another module in addition to
 * `JobsModule`. This check fails the startup if that module is missing, because the decorated methods would silently
 * never run.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { BootError } from '../errors.js';
import { decoratedMethods } from './find_decorated_methods.js';

interface ModuleRequirement {
  /** The metadata key that the decorator sets on a method. */
  readonly key: symbol;
  /** The decorator's name, such as `@Schedule`. */
  readonly decorator: string;
  /** The name of the required module, such as `SchedulesModule`. */
  readonly module: string;
}

const requirements: ModuleRequirement[] = [];

/** Records that a decorator requires a module. Call it in the file that defines the decorator. */
export const registerRequiredModule = (requirement: ModuleRequirement): void => void requirements.push(requirement);

@Injectable()
export class MissingModules implements OnModuleInit {
  constructor(@Inject(DiscoveryService) private readonly discovery: DiscoveryService) {}

  onModuleInit(): void {
    const imported = new Set(this.discovery.getProviders().map(({ host }) => host?.metatype.name));
    for (const { key, decorator, module } of requirements.filter((requirement) => !imported.has(requirement.module))) {
      const [found] = decoratedMethods(this.discovery, key);
      if (!found) continue;
      const message = `${decorator} on ${found.name}: the method would never run: import ${module}.forRoot() in addition to JobsModule`;
      throw new BootError('module_missing', message, module);
    }
  }
}
