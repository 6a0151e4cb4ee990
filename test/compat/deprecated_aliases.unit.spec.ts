/** Edge cases of the deprecated aliases. first_release_app.spec.ts covers their ordinary use. */
import { describe, expect, it } from '@jest/globals';
import { Injectable, Scope, type Provider } from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { ClassTargetsExplorer } from '../../src/compat/job_target_class_decorator.js';
import { JOBS_DEFAULTS, JobTarget, JobTargetsRegistry, Tx, type JobsModuleOptions } from '../../src/index.js';
import { resolveJobsOptions } from '../../src/jobs/jobs.options.js';

describe('long_lane.slots', () => {
  const concurrencyOf = (long_lane: JobsModuleOptions['long_lane']) =>
    resolveJobsOptions({ long_lane }, {}).long_lane.concurrency;

  it.each([
    { slots: 3 },
    { slots: 3, concurrency: 3 },
    { slots: undefined, concurrency: 3 },
    { ...JOBS_DEFAULTS.long_lane, slots: 3 },
    { ...JOBS_DEFAULTS.long_lane, concurrency: 3 },
  ])('sets the concurrency, case %#', (options) => expect(concurrencyOf(options)).toBe(3));

  it('is refused if it is invalid or contradicts concurrency', () => {
    expect(() => concurrencyOf({ slots: 0 })).toThrow('expected a whole number');
    expect(() => concurrencyOf({ slots: 3, concurrency: 4 })).toThrow('Remove long_lane.slots');
  });
});

it('calls on_dead for DEAD jobs only, and on_end as well', async () => {
  const calls: string[] = [];
  const registry = new JobTargetsRegistry(JOBS_DEFAULTS);
  registry.register({
    name: 'a',
    handler: async () => {},
    on_dead: async () => calls.push('on_dead'),
    on_end: async (_, { state }) => calls.push(state),
  });
  for (const state of ['dead', 'removed', 'waiting'])
    await registry.require('a').on_end!({} as never, { state } as never, {} as never);
  expect(calls).toEqual(['on_dead', 'dead', 'removed', 'waiting']);
});

it('constructs a Tx with the arguments of either release', () => {
  const [session, connection] = [{} as Tx['session'], {} as Tx['connection']];
  expect(new Tx(session, connection).connection).toBe(connection);
  expect([new Tx(session, connection).again, new Tx(session, connection, true).again]).toEqual([false, true]);
  expect([new Tx(session, false).careful, new Tx(session, true).careful]).toEqual([false, true]);
});

describe('@JobTarget on a class', () => {
  async function targetsOf(...providers: Provider[]) {
    const registry = new JobTargetsRegistry(JOBS_DEFAULTS);
    const module = await Test.createTestingModule({
      imports: [DiscoveryModule],
      providers: [{ provide: JobTargetsRegistry, useValue: registry }, ClassTargetsExplorer, ...providers],
    }).compile();
    await module.init();
    return registry.all().map(({ name }) => name);
  }

  it('registers a provider once, also from a factory and under two tokens', async () => {
    @JobTarget({ name: 'a' })
    class Sender {
      async handle() {}
    }
    expect(
      await targetsOf({ provide: Sender, useFactory: () => new Sender() }, { provide: 'alias', useExisting: Sender }),
    ).toEqual(['a']);
  });

  it('refuses a class without a handler', async () => {
    @JobTarget({ name: 'a' })
    class Empty {}
    await expect(targetsOf(Empty)).rejects.toThrow('@JobTarget on Empty: expected exactly one of handle()');
  });

  it('refuses a request-scoped class', async () => {
    @Injectable({ scope: Scope.REQUEST })
    @JobTarget({ name: 'a' })
    class Scoped {
      async handle() {}
    }
    await expect(targetsOf(Scoped)).rejects.toThrow('@JobTarget on Scoped: the provider is request-scoped');
  });
});
