/**
 * Some decorators are read by a module that the host has to import beside `JobsModule`. Where it does not, nothing would
 * ever look at them: the boot fails instead, and names the module.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { BootError } from '../errors.js';
import { decoratedMethods } from './decorated_methods.js';

interface Need {
  /** What the decorator leaves on a method. */
  readonly key: symbol;
  /** `@Schedule` */
  readonly decorator: string;
  /** `SchedulesModule` */
  readonly module: string;
}

const needs: Need[] = [];

/** To be called where a decorator is defined. */
export const needsModule = (need: Need): void => void needs.push(need);

@Injectable()
export class MissingModules implements OnModuleInit {
  constructor(@Inject(DiscoveryService) private readonly discovery: DiscoveryService) {}

  onModuleInit(): void {
    const imported = new Set(this.discovery.getProviders().map(({ host }) => host?.metatype.name));
    for (const { key, decorator, module } of needs.filter((need) => !imported.has(need.module))) {
      const [found] = decoratedMethods(this.discovery, key);
      if (!found) continue;
      const message = `${decorator} on ${found.name}: it would never run: import ${module}.forRoot() beside JobsModule`;
      throw new BootError('module_missing', message, module);
    }
  }
}
