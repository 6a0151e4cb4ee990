/** Tests the supported kinds of payload schema, their errors, and the types inferred from them. */
import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { Type } from 'class-transformer';
import {
  IsDate,
  IsInt,
  IsOptional,
  IsString,
  Validate,
  ValidateNested,
  ValidatorConstraint,
  type ValidatorConstraintInterface,
} from 'class-validator';
import { z } from 'zod';
import { InvalidInputError, type SidelaneError } from '../../../src/common/errors.js';
import { resolveJobsOptions } from '../../../src/jobs/jobs.options.js';
import type { Job, JsonValue } from '../../../src/jobs/jobs.types.js';
import type { SideEffectService } from '../../../src/jobs/enqueue/enqueue.service.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import { parsePayload, type PayloadSchema } from '../../../src/jobs/targets/payload_schema.js';
import { defineTarget, type JobOf, type PayloadOf } from '../../../src/jobs/targets/define_target.js';

class Customer {
  @IsString() id: string;
}

class Line {
  @IsInt() qty: number;
}

class Order {
  @ValidateNested() @Type(() => Customer) customer: Customer;
  @ValidateNested({ each: true }) @Type(() => Line) lines: Line[];
  @IsOptional() @IsString() note?: string;
}

@ValidatorConstraint({ async: true })
class AsyncRule implements ValidatorConstraintInterface {
  validate(): Promise<boolean> {
    return Promise.resolve(false);
  }
}

@ValidatorConstraint()
class UndeclaredAsyncRule implements ValidatorConstraintInterface {
  async validate(): Promise<boolean> {
    await Promise.resolve();
    return false;
  }
}

class WithAsyncRule {
  @Validate(AsyncRule) name: string;
}

class WithUndeclaredAsyncRule {
  @Validate(UndeclaredAsyncRule) name: string;
}

class WithNestedAsyncRule {
  @IsString() title: string;
  @ValidateNested() @Type(() => WithAsyncRule) slow: WithAsyncRule;
}

class Bare {
  id: string;
}

class Dated {
  @IsDate() at: Date;
}

class Parcel {
  @IsString() id: string;
  @IsInt() weight?: number = 1;
  @IsDate() @Type(() => Date) at: Date;
}

const zodParcel = z.object({ id: z.string(), weight: z.int().default(1), at: z.coerce.date() });

/** A recursive schema that converts a string to a Date. */
const zodTree = z.object({
  at: z.preprocess((text) => new Date(text as string), z.date()),
  get children() {
    return z.array(zodTree);
  },
});

const zodOrder = z.object({
  customer: z.object({ id: z.string() }),
  lines: z.array(z.object({ qty: z.int() })),
  note: z.string().optional(),
});

/** Has only the `~standard` property and no `safeParse`, like the schemas of other libraries. */
const standardOrder = { '~standard': zodOrder['~standard'] };

function errorOf(schema: PayloadSchema, payload: JsonValue): SidelaneError | undefined {
  try {
    parsePayload('t:x', schema, payload, 'items[0].payload');
    return undefined;
  } catch (error) {
    return error as SidelaneError;
  }
}

const GOOD: JsonValue = { customer: { id: 'c' }, lines: [{ qty: 1 }] };
const SCHEMAS: [string, PayloadSchema][] = [
  ['a class', Order],
  ['zod', zodOrder],
  ['a standard schema', standardOrder],
];

describe.each(SCHEMAS)('%s as a payload schema', (_, schema) => {
  it('accepts a valid payload, even with unknown fields', () => {
    expect(errorOf(schema, GOOD)).toBeUndefined();
    expect(errorOf(schema, { ...(GOOD as object), more: [1] })).toBeUndefined();
  });

  it.each<[string, JsonValue, string]>([
    ['an invalid nested value', { customer: { id: 7 }, lines: [] }, 'items[0].payload.customer.id'],
    [
      'an invalid array item',
      { customer: { id: 'c' }, lines: [{ qty: 1 }, { qty: 'x' }] },
      'items[0].payload.lines[1].qty',
    ],
    ['an invalid property', { ...(GOOD as object), note: 1 }, 'items[0].payload.note'],
    ['a string instead of an object', 'x', 'items[0].payload'],
    ['an array instead of an object', [GOOD], 'items[0].payload'],
    ['null instead of an object', null, 'items[0].payload'],
  ])('rejects %s and reports its path', (_case, payload, field) => {
    const error = errorOf(schema, payload);
    expect(error).toBeInstanceOf(InvalidInputError);
    expect(error).toMatchObject({ code: 'invalid_payload', field });
    expect(error?.message).toContain(`${field}: `);
    expect(error?.message).toContain('t:x');
  });

  it('lists five issues and counts the rest', () => {
    const lines = Array.from({ length: 7 }, () => ({ qty: 'x' }));
    const message = errorOf(schema, { customer: { id: 'c' }, lines })!.message;
    expect(message.match(/lines\[\d\]/g)).toHaveLength(5);
    expect(message).toContain('(and 2 more)');
  });

  it('keeps the payload out of the error, its cause included', () => {
    const error = errorOf(schema, { customer: { id: 7, secret: 'tell nobody' }, lines: [] });
    expect(error?.cause).toBeUndefined();
    expect(error?.message).not.toContain('tell nobody');
  });
});

describe('the output of a schema', () => {
  it.each<[string, PayloadSchema]>([
    ['a class', Parcel],
    ['zod', zodParcel],
    ['a standard schema', { '~standard': zodParcel['~standard'] }],
  ])('is JSON with defaults applied: %s', (_, schema) => {
    const at = '2026-01-05T06:30:00.000Z';
    expect(parsePayload('t:x', schema, { id: 'p', at }, 'payload')).toStrictEqual({ id: 'p', weight: 1, at });
  });

  it('must be serializable as JSON', () => {
    const schema = z.object({ n: z.string().transform(BigInt) });
    expect(errorOf(schema, { n: '1' })).toMatchObject({ code: 'invalid_payload', field: 'items[0].payload.n' });
  });

  it('includes a hint if the schema rejects a serialized Date', () => {
    const schema = { '~standard': z.object({ at: z.date() })['~standard'] };
    expect(errorOf(schema, { at: '2026-01-05T06:30:00.000Z' })?.message).toContain('a Date arrives as an ISO string');
  });
});

describe('a class schema', () => {
  it.each<[JsonValue, string]>([
    [{ ...(GOOD as object), constructor: 'Line' }, '.constructor'],
    [{ ...(GOOD as object), more: [{ constructor: { name: 'Line' } }] }, '.more[0].constructor'],
  ])('rejects a payload with a `constructor` field: %#', (payload, path) => {
    expect(errorOf(Order, payload)).toMatchObject({ code: 'invalid_payload', field: `items[0].payload${path}` });
  });
});

describe('a schema that is asynchronous or throws', () => {
  const asyncSchema = z.string().refine(async () => Promise.resolve(false));
  it.each<[string, PayloadSchema, JsonValue]>([
    ['zod with an asynchronous refinement', asyncSchema, 'x'],
    ['a standard schema that returns a promise', { '~standard': asyncSchema['~standard'] }, 'x'],
    ['a safeParse that returns a promise', { safeParse: () => Promise.resolve({ success: true }) }, 'x'],
    ['a promise that fails later', { safeParse: () => Promise.reject(new Error('late')) }, 'x'],
    ['a schema that throws', { safeParse: () => { throw new Error('broken'); } }, 'x'], // prettier-ignore
    ['a class with an asynchronous rule inside', WithNestedAsyncRule, { title: 't', slow: { name: 'n' } }],
  ])('fails with schema_failed for %s', async (_, schema, payload) => {
    expect(errorOf(schema, payload)).toMatchObject({ code: 'schema_failed', field: 'items[0].payload' });
    await new Promise(setImmediate); // an unhandled rejection would crash the process here
  });
});

describe('parsePayload', () => {
  it('reports the error of a schema that throws, and calls the schema once', () => {
    let calls = 0;
    const schema = z.string().refine(() => {
      calls++;
      throw new Error('broken');
    });
    expect(errorOf(schema, 'x')?.message).toContain('broken');
    expect(calls).toBe(1);
  });

  it('is not affected by a schema that mutates its input', () => {
    const payload = { a: 1 };
    const mutating: PayloadSchema = {
      safeParse: (value) => {
        (value as { a: number }).a = 2;
        return { success: true };
      },
    };
    expect(parsePayload('t:x', mutating, payload, 'payload')).toEqual({ a: 1 });
  });

  it('rejects the payload if the schema fails without listing issues', () => {
    expect(errorOf({ safeParse: () => ({ success: false }) }, 1)).toMatchObject({ code: 'invalid_payload' });
    expect(errorOf({ '~standard': { validate: () => ({ issues: [] }) } }, 1)).toMatchObject({
      code: 'invalid_payload',
    });
  });

  it('accepts path segments of the form { key }', () => {
    const schema = {
      '~standard': { validate: () => ({ issues: [{ message: 'no', path: [{ key: 'a' }, { key: 3 }] }] }) },
    };
    expect(errorOf(schema, {})).toMatchObject({ field: 'items[0].payload.a[3]' });
  });
});

describe('registering a schema', () => {
  const register = (schema: unknown): void =>
    new JobTargetsRegistry(resolveJobsOptions({}, {})).register({
      name: 't:x',
      lane: 'fast',
      schema: schema as PayloadSchema,
      handler: () => Promise.resolve(),
    });

  it.each([
    ...SCHEMAS.map(([, schema]) => schema),
    Parcel,
    zodParcel,
    zodTree,
    { safeParse: () => ({ success: true }) },
  ])('accepts a valid schema: %#', (schema) => expect(() => register(schema)).not.toThrow());

  it.each<[string, unknown, RegExp]>([
    ['a class without decorators', Bare, /class Bare has no class-validator decorators/],
    ['a class with an asynchronous rule', WithAsyncRule, /the rule on name is asynchronous/],
    ['an asynchronous rule without `async: true`', WithUndeclaredAsyncRule, /the rule on name is asynchronous/],
    ['a class with a Date', Dated, /payload\.at: payloads are JSON, .* @Type\(\(\) => Date\)/],
    ['zod with a Date', z.object({ at: z.date() }), /payload\.at: payloads are JSON, .* z\.coerce\.date\(\)/],
    [
      'zod with a Date deep inside',
      z.array(z.object({ at: z.date().nullish() })),
      /payload\[\]\.at: payloads are JSON/,
    ],
    ['an arrow function', () => true, /expected a class/],
    ['an object', {}, /expected a class/],
    ['null', null, /expected a class/],
    ['a string', 'Order', /expected a class/],
  ])('rejects %s', (_, schema, message) => {
    expect(() => register(schema)).toThrow(
      expect.objectContaining({ code: 'invalid_target', field: 'schema', message: expect.stringMatching(message) }),
    );
  });
});

/** Type tests. `npm run types` compiles this function, and it is never run. */
export async function types(sideEffect: SideEffectService, registry: JobTargetsRegistry): Promise<void> {
  const byZod = defineTarget('t:zod', { schema: zodOrder });
  const byClass = defineTarget('t:class', { lane: 'long', schema: Order });
  const byStandard = defineTarget('t:standard', { schema: standardOrder });
  const byType = defineTarget<{ a: number }>('t:type');
  const converts = defineTarget('t:converts', {
    schema: z.object({ count: z.number().default(1), at: z.coerce.date<string>() }),
    on_end: async (job) => job.payload.at.slice(0, 10),
  });
  const order = { customer: { id: 'c' }, lines: [{ qty: 1 }] };

  for (const ref of [byZod, byStandard]) await sideEffect.enqueue(ref, order, { key: 'k' }, null);
  await sideEffect.enqueue(byClass, order);
  await sideEffect.enqueue(byType, { a: 1 });
  await sideEffect.enqueue('plain', { anything: [1, 'x'] });
  await sideEffect.enqueue('plain', 1 as unknown);
  const sent: PayloadOf<typeof converts> = { count: undefined, at: '2026-01-05' };
  await sideEffect.enqueue(converts, sent);

  // Handlers get the schema's output, as JSON.
  const received: JobOf<typeof converts>['payload'] = { count: 1, at: '2026-01-05T00:00:00.000Z' };
  registry.register({ ...converts, handler: async ({ payload }) => [payload.count + 1, payload.at.slice(0, 10)] });
  registry.register({ ...byType, batch_handler: async (jobs) => void jobs.map(({ payload }) => payload.a + 1) });
  registry.register({ name: 'plain', handler: async (job: Job) => job.payload });
  registry.register({ ...byClass, handler: async (job: JobOf<typeof byClass>) => job.payload.lines[0]!.qty + 1 });
  // @ts-expect-error handlers receive a Date as a string
  registry.register({ ...converts, handler: async (job: Job<{ at: Date }>) => job });
  // @ts-expect-error `a` must be a number
  registry.register({ ...byType, handler: async (job: Job<{ a: string }>) => job });
  // @ts-expect-error `count` has a default, so it is never undefined
  received.count = undefined;

  // @ts-expect-error `id` must be a string
  await sideEffect.enqueue(byZod, { customer: { id: 7 }, lines: [] });
  // @ts-expect-error the lines are missing
  await sideEffect.enqueue(byClass, { customer: { id: 'c' } });
  // @ts-expect-error `qty` must be a number
  await sideEffect.enqueue(byStandard, { customer: { id: 'c' }, lines: [{ qty: '1' }] });
  // @ts-expect-error `a` must be a number
  await sideEffect.enqueue(byType, { a: 'x' });
  // @ts-expect-error enqueue takes the schema's input type, not its output type
  await sideEffect.enqueue(converts, { at: new Date(0) });

  await sideEffect.enqueueMany([
    { target: byZod, payload: order },
    { target: byType, payload: { a: 1 }, key: 'k' },
    { target: 'plain', payload: 1 },
  ]);
  await sideEffect.enqueueMany([1, 2].map((a) => ({ target: byType, payload: { a }, version: a })));
  await sideEffect.enqueueMany([1, 2].map((a) => ({ target: 'plain', payload: a })));
  await sideEffect.enqueueMany([
    { target: byZod, payload: order },
    // @ts-expect-error one wrong payload among others
    { target: byType, payload: { a: 'x' } },
  ]);
  // @ts-expect-error a list of wrong payloads
  await sideEffect.enqueueMany([1, 2].map((a) => ({ target: byType, payload: { a: String(a) } })));
  // @ts-expect-error neither a class nor a schema
  defineTarget('t:y', { schema: { parse: () => 1 } });
}
