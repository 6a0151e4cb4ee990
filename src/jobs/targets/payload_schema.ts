/**
 * Validates a payload against its target's schema at every enqueue, before anything is written.
 *
 * The schema receives the payload as JSON. Its output, including defaults, is stored as JSON. Schemas of zod and
 * similar libraries are recognized by their methods, so Sidelane does not depend on these libraries.
 */
import type { ValidationError } from 'class-validator';
import { errorText, InvalidInputError, SidelaneError } from '../../common/errors.js';
import type { JsonValue } from '../jobs.types.js';
import { toJsonValue } from '../policy/payload_to_json.js';
import { transformer, validator } from './class_validator_loader.js';
import { findDateSchemaError } from './detect_date_fields.js';

/** A class with class-validator decorators. Use class-transformer's `@Type` for nested classes. */
export type PayloadClass<Payload = unknown> = new (...args: never[]) => Payload;

/** A zod-style schema: `safeParse` returns `{ success, data }` or `{ success, error: { issues } }`. */
export interface SafeParseSchema {
  safeParse(value: unknown): unknown;
}

/** The Standard Schema interface: zod, valibot, arktype and others. */
export interface StandardSchema<Input = unknown, Output = unknown> {
  readonly '~standard': {
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** A schema that validates payloads. It must be synchronous, so that validation adds no I/O wait to an enqueue. */
export type PayloadSchema = PayloadClass | StandardSchema | SafeParseSchema;

/** The payload type that `enqueue` accepts: the schema's input type, or an instance of the class. */
export type SchemaInput<Schema> = Schema extends StandardSchema
  ? NonNullable<Schema['~standard']['types']>['input']
  : Schema extends PayloadClass<infer Payload>
    ? Payload
    : unknown;

/** The payload type after the schema has parsed it. */
export type SchemaOutput<Schema> = Schema extends StandardSchema
  ? NonNullable<Schema['~standard']['types']>['output']
  : SchemaInput<Schema>;

/** A validation error at one path of a payload. */
interface Issue {
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** Maximum number of issues listed in an error message. Further issues are only counted. */
const MAX_ISSUES = 5;

/** Returns an error message if the schema cannot be used, otherwise `undefined`. */
export function findPayloadSchemaError(schema: unknown): string | undefined {
  if (isSafeParse(schema) || isStandard(schema)) return findDateSchemaError(schema);
  if (typeof schema !== 'function' || typeof schema.prototype !== 'object') {
    return 'expected a class with class-validator decorators, or a schema with safeParse() or "~standard"';
  }
  if (constraintsOf(schema).length === 0) return `class ${schema.name} has no class-validator decorators`;
  return findAsyncRuleError(schema) ?? findDateSchemaError(schema);
}

/**
 * Returns the schema's output as JSON. Throws `invalid_payload` with the path of the first issue, or `schema_failed` if
 * the schema throws or is asynchronous.
 */
export function parsePayload(target: string, schema: PayloadSchema, payload: JsonValue, field: string): JsonValue {
  const result = validate(target, schema, payload, field);
  if (!('issues' in result)) return toJsonValue(result.value, field);
  const { issues } = result;
  const messages = issues.map(
    ({ path, message }) => `${field}${formatPath(path)}: ${message}${dateHint(payload, path)}`,
  );
  const more = issues.length > MAX_ISSUES ? ` (and ${issues.length - MAX_ISSUES} more)` : '';
  // Do not set `cause`. The libraries' errors contain the payload, which would end up in the application's logs.
  throw new InvalidInputError(
    'invalid_payload',
    `${messages.slice(0, MAX_ISSUES).join('; ')}${more} (schema of target ${target})`,
    `${field}${formatPath(issues[0]!.path)}`,
  );
}

/**
 * Returns a hint for the error message if the rejected value is a serialized `Date`. Most schemas that require a `Date`
 * are already rejected at startup, but that check does not support every schema library.
 */
function dateHint(payload: JsonValue, path: Issue['path']): string {
  const value = path.reduce<unknown>((at, step) => (at as Record<string, unknown> | undefined)?.[step], payload);
  const isDate = typeof value === 'string' && /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(value);
  return isDate ? ' (payloads are JSON: a Date arrives as an ISO string)' : '';
}

type ValidationResult = { readonly value: unknown } | { readonly issues: readonly Issue[] };

function validate(target: string, schema: PayloadSchema, payload: JsonValue, field: string): ValidationResult {
  try {
    // Validate a copy, because libraries may mutate their input.
    const copy = structuredClone(payload);
    // Prefer `safeParse`, which throws if a zod schema is asynchronous. zod's `~standard.validate` would catch that
    // error and run the schema a second time.
    if (isSafeParse(schema)) return fromSafeParse(assertSynchronous(schema.safeParse(copy)), payload);
    if (isStandard(schema)) return fromStandardSchema(assertSynchronous(schema['~standard'].validate(copy)));
    return validateWithClass(schema, copy);
  } catch (error) {
    const message = `${field}: the schema of target ${target} failed (it must be synchronous and must not throw): ${errorText(error)}`;
    throw new SidelaneError('schema_failed', message, field, { cause: error });
  }
}

function assertSynchronous(result: unknown): unknown {
  if (typeof (result as PromiseLike<unknown> | undefined)?.then !== 'function') return result;
  // The schema returned a promise. Ignore its rejection, because an unhandled rejection would crash the process.
  (result as PromiseLike<unknown>).then(undefined, () => undefined);
  throw new Error('it returned a promise');
}

/** A custom `safeParse` may return `success` without `data`. The payload then stays unchanged. */
function fromSafeParse(result: unknown, payload: JsonValue): ValidationResult {
  const { success, data = payload, error } = result as SafeParseResult;
  return success ? { value: data } : { issues: readIssues(error?.issues, error?.message) };
}

interface SafeParseResult {
  readonly success: boolean;
  readonly data?: unknown;
  readonly error?: { readonly issues?: unknown; readonly message?: string };
}

function fromStandardSchema(result: unknown): ValidationResult {
  const { issues, value } = result as { issues?: unknown; value?: unknown };
  return issues === undefined ? { value } : { issues: readIssues(issues) };
}

/** Converts a library's validation errors to issues. Returns at least one issue, even if the library listed none. */
function readIssues(issues: unknown, fallback = 'refused'): Issue[] {
  const list = Array.isArray(issues) ? (issues as { message?: string; path?: unknown[] }[]) : [];
  const read = list.map(({ message = fallback, path = [] }) => ({ message, path: path.map(pathStep) }));
  return read.length > 0 ? read : [{ message: fallback, path: [] }];
}

function pathStep(step: unknown): string | number {
  const key = typeof step === 'object' && step !== null ? (step as { key: unknown }).key : step;
  return typeof key === 'number' ? key : String(key);
}

function formatPath(path: readonly (string | number)[]): string {
  return path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${step}`)).join('');
}

function validateWithClass(schema: PayloadClass, payload: JsonValue): ValidationResult {
  if (typeof payload !== 'object' || payload === null || Array.isArray(payload)) {
    return { issues: [{ path: [], message: `expected an object (${schema.name})` }] };
  }
  const path = findConstructor(payload, []);
  if (path) return { issues: [{ path, message: 'a class schema cannot validate a field with this name' }] };
  const instance = transformer().plainToInstance(schema, payload) as object;
  assertNoAsyncRules(instance);
  const issues = flatten(validator().validateSync(instance, { forbidUnknownValues: true }), []);
  return issues.length > 0 ? { issues } : { value: instance };
}

/**
 * Returns the path of a payload field named `constructor`, if any. class-validator and class-transformer read an
 * object's class from that property, so such a payload could pretend to have another class.
 */
function findConstructor(value: JsonValue, path: readonly (string | number)[]): (string | number)[] | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (Object.hasOwn(value, 'constructor')) return [...path, 'constructor'];
  for (const [key, item] of Object.entries(value)) {
    const found = findConstructor(item, [...path, Array.isArray(value) ? Number(key) : key]);
    if (found) return found;
  }
  return undefined;
}

function flatten(errors: readonly ValidationError[], parents: readonly (string | number)[]): Issue[] {
  return errors.flatMap(({ property, target, constraints = {}, children = [] }) => {
    // `property` is undefined if the error is about the whole object instead of one field.
    const own = property === undefined ? [] : [Array.isArray(target) ? Number(property) : property];
    const path = [...parents, ...own];
    return [...Object.values(constraints).map((message) => ({ path, message })), ...flatten(children, path)];
  });
}

/**
 * Throws if a class has asynchronous rules. `validateSync` silently skips them, so the payload would pass unchecked.
 */
function assertNoAsyncRules(value: unknown): void {
  if (typeof value !== 'object' || value === null) return;
  const message = findAsyncRuleError(value.constructor);
  if (message) throw new Error(message);
  for (const item of Object.values(value)) assertNoAsyncRules(item);
}

function findAsyncRuleError(schema: Function): string | undefined {
  const asyncRule = constraintsOf(schema).find(({ constraintCls }) =>
    validator()
      .getMetadataStorage()
      .getTargetValidatorConstraints(constraintCls)
      .some((constraint) => constraint.async || isAsyncFunction(constraint.instance.validate)),
  );
  return asyncRule && `class ${schema.name}: the rule on ${asyncRule.propertyName} is asynchronous`;
}

function constraintsOf(schema: Function): { constraintCls: Function; propertyName: string }[] {
  return validator().getMetadataStorage().getTargetValidationMetadatas(schema, '', true, false);
}

function isAsyncFunction(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object AsyncFunction]';
}

function isSafeParse(schema: unknown): schema is SafeParseSchema {
  return typeof (schema as SafeParseSchema | null | undefined)?.safeParse === 'function';
}

function isStandard(schema: unknown): schema is StandardSchema {
  return typeof (schema as StandardSchema | null | undefined)?.['~standard']?.validate === 'function';
}
