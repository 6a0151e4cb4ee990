/** Registers the methods decorated with `@JobTarget` or `@BatchTarget`, before the workers start. */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { declareMethods } from '../../common/setup/find_decorated_methods.js';
import type { BatchJobHandler, JobHandler } from '../jobs.types.js';
import { TARGET_METADATA, type HandledTarget } from './job_target.decorator.js';
import { JobTargetsRegistry } from './job_targets.registry.js';

@Injectable()
export class JobTargetsExplorer implements OnModuleInit {
  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
  ) {}

  onModuleInit(): void {
    declareMethods<readonly HandledTarget[], JobHandler & BatchJobHandler>(this.discovery, {
      key: TARGET_METADATA,
      decorator: '@JobTarget',
      code: 'invalid_target',
      declare: ([handled, second], call, name) => {
        const { target, takes } = handled!;
        if (second) throw new Error(`a method handles one target, not both ${target.name} and ${second.target.name}`);
        this.registry.register({ ...target, [takes]: call }, `by ${name}`);
      },
    });
  }
}
