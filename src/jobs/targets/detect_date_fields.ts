/**
 * Detects payload schemas that require a `Date`. Such a schema would reject every payload, because it receives JSON, in
 * which dates are strings. Only zod and class-validator schemas can be inspected. With other libraries, the mistake
 * shows up at the first enqueue.
 */
import { transformer, validator } from './class_validator_loader.js';

const DATES_ARE_STRINGS = 'payloads are JSON, where a Date is a string';

/** Returns an error message if the schema requires a `Date`, otherwise `undefined`. */
export function findDateSchemaError(schema: unknown): string | undefined {
  const zodPath = findZodDate(schema, 'payload', new Set());
  if (zodPath) return `${zodPath}: ${DATES_ARE_STRINGS}: use z.coerce.date() or z.iso.datetime() instead of z.date()`;
  const property = typeof schema === 'function' && findClassDate(schema);
  return property
    ? `payload.${property}: ${DATES_ARE_STRINGS}: put @Type(() => Date) next to @IsDate(), or use @IsISO8601()`
    : undefined;
}

/** The part of zod's internal schema definition that is needed here: the type and the nested schemas. */
interface ZodDef {
  readonly type: string;
  readonly coerce?: boolean;
  readonly shape?: Readonly<Record<string, unknown>>;
  readonly element?: unknown;
  readonly innerType?: unknown;
  readonly in?: unknown;
  readonly valueType?: unknown;
}

function findZodDate(schema: unknown, path: string, seen: Set<unknown>): string | undefined {
  const def = (schema as { _zod?: { def?: ZodDef } } | null | undefined)?._zod?.def;
  if (!def || seen.has(schema)) return undefined; // schemas can be recursive
  seen.add(schema);
  if (def.type === 'date') return def.coerce ? undefined : path;
  const inner = [
    ...Object.entries(def.shape ?? {}).map(([key, value]) => [value, `${path}.${key}`] as const),
    ...[def.element, def.valueType].map((value) => [value, `${path}[]`] as const),
    ...[def.innerType, def.in].map((value) => [value, path] as const),
  ];
  for (const [value, innerPath] of inner) {
    const found = findZodDate(value, innerPath, seen);
    if (found) return found;
  }
  return undefined;
}

/** Finds a property with `@IsDate()` that no `@Type` or `@Transform` converts to a `Date`. */
function findClassDate(schema: Function): string | undefined {
  const rules = validator().getMetadataStorage().getTargetValidationMetadatas(schema, '', true, false);
  return rules.find(({ name, propertyName }) => name === 'isDate' && !becomesDate(schema, propertyName))?.propertyName;
}

function becomesDate(schema: Function, property: string): boolean {
  const sample = { [property]: '2026-01-05T06:30:00.000Z' };
  const instance = transformer().plainToInstance(schema as new () => Record<string, unknown>, sample);
  return instance[property] instanceof Date;
}
