/**
 * Typed targets. The compiler checks both `enqueue(target, payload)` and the `@JobTarget(target)` handler against the
 * same payload type.
 */
import type { AsJson, Job, JsonValue } from '../jobs.types.js';
import type { PayloadSchema, SchemaInput, SchemaOutput } from './payload_schema.js';
import type { JobTargetOptions } from './target_options.js';

declare const SENT: unique symbol;
declare const RECEIVED: unique symbol;

/** A target name with compile-time payload types: callers pass `Sent`, and the handler receives `Received`. */
export interface JobTargetRef<Sent = unknown, Received = unknown> {
  readonly name: string;
  readonly [SENT]?: Sent;
  readonly [RECEIVED]?: Received;
}

/** The payload type that `enqueue` accepts for a target: `PayloadOf<typeof announce>`. */
export type PayloadOf<Ref extends JobTargetRef> = Ref extends JobTargetRef<infer Sent> ? Sent : never;

/** The TypeScript type of the job that a target's handler receives: `async run(job: JobOf<typeof announce>)`. */
export type JobOf<Ref extends JobTargetRef> = Ref extends JobTargetRef<unknown, infer Received> ? Job<Received> : never;

/** A target's options without its handler. */
export type JobTargetDeclaration<Received = JsonValue> = Omit<JobTargetOptions<Received>, 'handler' | 'batch_handler'>;

/**
 * The result of `defineTarget`. Use it with `enqueue`, `@JobTarget`, `@BatchTarget` or `JobTargetsRegistry.register`.
 */
export type DefinedTarget<Sent = unknown, Received = JsonValue> = JobTargetDeclaration<Received> &
  JobTargetRef<Sent, Received>;

type Rules<Received> = Omit<JobTargetDeclaration<Received>, 'name' | 'schema'>;

/**
 * Defines a target (a named queue) whose payload type is inferred from `schema`. Every enqueue is validated. Attach the
 * handler with `@JobTarget`.
 */
export function defineTarget<const Schema extends PayloadSchema>(
  name: string,
  rules: Rules<AsJson<SchemaOutput<Schema>>> & { schema: Schema },
): DefinedTarget<SchemaInput<Schema>, AsJson<SchemaOutput<Schema>>>;
/**
 * Defines a target (a named queue) whose payload type is checked only at compile time. Attach the handler with
 * `@JobTarget`.
 */
export function defineTarget<Payload = unknown>(
  name: string,
  rules?: Rules<AsJson<Payload>>,
): DefinedTarget<Payload, AsJson<Payload>>;
export function defineTarget(name: string, rules: object = {}): DefinedTarget {
  return { ...rules, name };
}
