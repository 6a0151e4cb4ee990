/**
 * Connects the engine to the optional `LossyModule`, so that applications without lossy (best-effort) targets do not
 * need Bull. Startup fails if a target is lossy and the module is not imported.
 */
import { Inject, Injectable, type OnApplicationBootstrap } from '@nestjs/common';
import { BootError } from '../../common/errors.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { LossyJob } from './redis_job_format.js';

interface LossyBackend {
  readonly queue: { handOver(jobs: readonly LossyJob[]): Promise<void> };
  readonly processor: { start(): void; stop(graceMs: number): Promise<boolean> };
}

@Injectable()
export class LossyLane implements OnApplicationBootstrap {
  private backend: LossyBackend | undefined;

  constructor(@Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry) {}

  /** Called by `LossyModule` before any target is registered. */
  attach(backend: LossyBackend): void {
    this.backend = backend;
  }

  onApplicationBootstrap(): void {
    const lossy = this.targets.all().find((target) => target.lossy);
    if (lossy && !this.backend) throw moduleMissing(lossy.name);
  }

  handOver(jobs: readonly LossyJob[]): Promise<void> {
    if (!this.backend) throw moduleMissing(jobs[0]!.data.target);
    return this.backend.queue.handOver(jobs);
  }

  start(): void {
    this.backend?.processor.start();
  }

  async stop(graceMs: number): Promise<void> {
    await this.backend?.processor.stop(graceMs);
  }
}

function moduleMissing(target: string): BootError {
  const message = `target ${target} is lossy: import LossyModule from 'sidelane/lossy' in addition to JobsModule, and npm install @nestjs/bull bull ioredis`;
  return new BootError('module_missing', message, 'LossyModule');
}
