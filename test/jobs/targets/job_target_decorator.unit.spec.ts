import { describe, expect, it } from '@jest/globals';
import { Injectable, Scope, type Provider, type Type } from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { BatchTarget, defineTarget, JobTarget, JobTargetsRegistry, type Job } from '../../../src/index.js';
import { JOBS_CONFIG, resolveJobsOptions } from '../../../src/jobs/jobs.options.js';
import { JobTargetsExplorer } from '../../../src/jobs/targets/job_targets.explorer.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';

type Order = { no: string };
const announce = defineTarget<Order>('orders:announce');
const archive = defineTarget<Order>('orders:archive', { lane: 'long', timeout_ms: 1_000 });
const index = defineTarget<Order>('orders:index', { delivery_mode: 'at_least_once' });

@Injectable()
class Orders {
  readonly done: string[] = [];

  @JobTarget(announce)
  async announce({ payload }: Job<Order>): Promise<void> {
    this.done.push(`announced ${payload.no}`);
  }

  @JobTarget(archive)
  async archive(): Promise<void> {
    this.done.push('archived');
  }

  @BatchTarget(index)
  async index(jobs: readonly Job<Order>[]): Promise<void> {
    this.done.push(`indexed ${jobs.length}`);
  }
}

async function boot(...providers: Provider[]): Promise<{ registry: JobTargetsRegistry; get: <T>(type: Type<T>) => T }> {
  const config = { provide: JOBS_CONFIG, useValue: resolveJobsOptions({}, {}) };
  const module = await Test.createTestingModule({
    imports: [DiscoveryModule],
    providers: [config, JobTargetsRegistry, JobTargetsExplorer, ...providers],
  }).compile();
  await module.init();
  return { registry: module.get(JobTargetsRegistry), get: (type) => module.get(type) };
}

describe('@JobTarget', () => {
  it('registers several methods of one class as handlers', async () => {
    const { registry, get } = await boot(Orders);
    expect(registry.all()).toMatchObject([
      { name: 'orders:announce', lane: 'fast' },
      { name: 'orders:archive', lane: 'long', timeout_ms: 1_000 },
      { name: 'orders:index', lane: 'fast', delivery_mode: 'at_least_once' },
    ]);
    const job = { payload: { no: 'A1' } } as unknown as Job;
    await registry.require('orders:announce').handler!(job, {} as never);
    await registry.require('orders:archive').handler!(job, {} as never);
    await registry.require('orders:index').batch_handler!([job, job], {} as never);
    expect(get(Orders).done).toEqual(['announced A1', 'archived', 'indexed 2']);
  });

  it('calls the wrapper if another decorator wraps the method', async () => {
    const calls: string[] = [];
    const Traced = (_: object, name: string, descriptor: PropertyDescriptor): void => {
      const method = descriptor.value as (...given: unknown[]) => unknown;
      descriptor.value = function (this: unknown, ...given: unknown[]) {
        calls.push(`traced ${name}`);
        return method.apply(this, given);
      };
    };
    class Wrapped {
      @Traced
      @JobTarget(announce)
      async run(): Promise<void> {
        calls.push('run');
      }
    }
    class Undecorated extends Wrapped {
      override async run(): Promise<void> {}
    }
    const { registry } = await boot(Wrapped, Undecorated);
    await registry.require('orders:announce').handler!({} as Job, {} as never);
    expect(calls).toEqual(['traced run', 'run']);
  });

  it('fails the startup on a transient provider', async () => {
    @Injectable({ scope: Scope.TRANSIENT })
    class Transient {
      @JobTarget(announce)
      async run(): Promise<void> {}
    }
    await expect(boot(Transient)).rejects.toMatchObject({
      message: '@JobTarget on Transient.run: its class is transient, expected a singleton',
    });
  });

  it('fails the startup on a request-scoped provider', async () => {
    @Injectable({ scope: Scope.REQUEST })
    class Scoped {
      @JobTarget(announce)
      async run(): Promise<void> {}
    }
    await expect(boot(Scoped)).rejects.toMatchObject({
      code: 'invalid_target',
      message: '@JobTarget on Scoped.run: its class is request-scoped, expected a singleton',
    });
  });

  it('fails the startup if one method has two targets', async () => {
    class Both {
      @JobTarget(announce)
      @BatchTarget(index)
      async run(): Promise<void> {}
    }
    await expect(boot(Both)).rejects.toMatchObject({
      code: 'invalid_target',
      message: '@JobTarget on Both.run: a method handles one target, not both orders:announce and orders:index',
    });
  });

  it('fails the startup if a target has two handlers, and names both', async () => {
    class Duplicate {
      @JobTarget(announce)
      async run(): Promise<void> {}
    }
    await expect(boot(Orders, Duplicate)).rejects.toMatchObject({
      code: 'duplicate_target',
      message:
        '@JobTarget on Duplicate.run: target orders:announce is registered twice: by Orders.announce, and by Duplicate.run',
    });
  });

  it('rejects @BatchTarget on a class at run time, for code that is not type-checked', () => {
    const decorate = BatchTarget(announce) as unknown as (type: Type) => void;
    expect(() => decorate(Orders)).toThrow('@BatchTarget(orders:announce) can only decorate a method');
  });
});

describe('register', () => {
  const handler = async (): Promise<void> => {};

  it('rejects a duplicate name and reports both call sites', async () => {
    const { registry } = await boot(Orders);
    const register = () => registry.register({ ...announce, handler });
    expect(register).toThrow(/registered twice: by Orders.announce, and at test\/jobs\/targets\/.*\.ts:\d+$/);
  });

  it('defaults to the fast lane', async () => {
    const { registry } = await boot();
    registry.register({ name: 'a:b', handler });
    expect(registry.require('a:b')).toMatchObject({ lane: 'fast', timeout_ms: 15_000, delivery_mode: 'at_most_once' });
  });

  it('lists the most similar names for an unknown target', async () => {
    const { registry } = await boot(Orders);
    for (let n = 0; n < 5; n++) registry.register({ name: `mail:send_${n}`, handler });
    expect(() => registry.require('orders:anounce')).toThrow(
      expect.objectContaining({
        code: 'unknown_target',
        message: expect.stringMatching(
          /^target "orders:anounce" is not registered on this pod; available: orders:announce, orders:\w+, .* and 3 more$/,
        ),
      }),
    );
  });

  it.each([
    ['timeout', 'timeout: unknown option, did you mean timeout_ms?'],
    ['max_atempts', 'max_atempts: unknown option, did you mean max_attempts?'],
    ['colour', 'colour: unknown option'],
  ])('rejects the misspelled option %s', async (option, message) => {
    const { registry } = await boot();
    const options = { name: 'a:b', handler, [option]: 5 } as JobTargetOptions;
    expect(() => registry.register(options)).toThrow(
      expect.objectContaining({ code: 'invalid_target', field: option, message: `target a:b: ${message}` }),
    );
  });
});

/** Type tests. `npm run types` compiles this class, and it is never run. */
export class Types {
  @JobTarget(announce)
  async fits(job: Job<Order>): Promise<string> {
    return job.payload.no;
  }

  // @ts-expect-error the target's payload has no total
  @JobTarget(announce)
  async other(_job: Job<{ total: number }>): Promise<void> {}

  // @ts-expect-error a @JobTarget method takes one job
  @JobTarget(announce)
  async batch(_jobs: readonly Job<Order>[]): Promise<void> {}

  // @ts-expect-error a @BatchTarget method takes an array of jobs
  @BatchTarget(index)
  async single(_job: Job<Order>): Promise<void> {}

  // @ts-expect-error a handler must return a promise
  @JobTarget(announce)
  synchronous(_job: Job<Order>): void {}

  @JobTarget(defineTarget('any:thing'))
  async untyped(job: Job): Promise<unknown> {
    return job.payload;
  }
}
