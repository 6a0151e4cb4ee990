/**
 * Generates requests from an OpenAPI document, and validates responses against it. Supports only the schema features
 * that `@nestjs/swagger` emits.
 */
import type { OpenAPIObject } from '@nestjs/swagger';
import fc from 'fast-check';

export interface Schema {
  $ref?: string;
  type?: string;
  format?: string;
  enum?: unknown[];
  allOf?: Schema[];
  oneOf?: Schema[];
  items?: Schema;
  properties?: Record<string, Schema>;
  required?: string[];
  additionalProperties?: boolean | Schema;
  nullable?: boolean;
  minimum?: number;
  maximum?: number;
  maxLength?: number;
  example?: unknown;
}

interface Content {
  content?: Record<string, { schema?: Schema }>;
}

export interface Route {
  readonly method: 'get' | 'post' | 'put' | 'delete';
  readonly path: string;
  readonly parameters: readonly { name: string; in: string; required?: boolean; schema: Schema }[];
  readonly body: Schema | undefined;
  /** Response schemas by HTTP status code. */
  readonly responses: Readonly<Record<string, Schema | undefined>>;
}

const jsonSchemaOf = (part: Content | undefined): Schema | undefined => part?.content?.['application/json']?.schema;

export function listRoutes({ paths }: OpenAPIObject): Route[] {
  return Object.entries(paths).flatMap(([path, item]) =>
    (['get', 'post', 'put', 'delete'] as const).flatMap((method) => {
      const operation = item[method];
      if (!operation) return [];
      const responses = Object.entries(operation.responses as Record<string, Content>);
      return {
        method,
        path,
        parameters: (operation.parameters ?? []) as unknown as Route['parameters'],
        body: jsonSchemaOf(operation.requestBody as Content | undefined),
        responses: Object.fromEntries(responses.map(([status, response]) => [status, jsonSchemaOf(response)])),
      };
    }),
  );
}

/** Validates `value` and returns the errors, each with its path. A property that is not in the schema is an error. */
export function findSchemaErrors(document: OpenAPIObject, schema: Schema, value: unknown, path = 'response'): string[] {
  const validate = (each: Schema, part: unknown, partPath: string): string[] =>
    findSchemaErrors(document, each, part, partPath);
  const mismatch = (expected: string): string[] => [
    `${path}: expected ${expected}, got ${JSON.stringify(value)?.slice(0, 80)}`,
  ];
  if (schema.$ref) return validate(resolveRef(document, schema.$ref), value, path);
  if (value === null && schema.nullable) return [];
  if (schema.allOf) return schema.allOf.flatMap((each) => validate(each, value, path));
  if (schema.oneOf)
    return schema.oneOf.some((each) => validate(each, value, path).length === 0)
      ? []
      : mismatch('a match for one of the oneOf schemas');
  if (schema.enum && !schema.enum.includes(value)) return mismatch(`one of ${schema.enum.join()}`);
  switch (schema.type) {
    case 'string':
      if (typeof value !== 'string' || value.length > (schema.maxLength ?? Infinity)) return mismatch('a string');
      return schema.format === 'date-time' && new Date(value).toJSON() !== value ? mismatch('an ISO date-time') : [];
    case 'integer':
    case 'number': {
      const matchesType = schema.type === 'number' || Number.isSafeInteger(value);
      const { minimum = -Infinity, maximum = Infinity } = schema;
      return typeof value === 'number' && matchesType && value >= minimum && value <= maximum
        ? []
        : mismatch(schema.type);
    }
    case 'boolean':
      return typeof value === 'boolean' ? [] : mismatch('true or false');
    case 'array':
      if (!Array.isArray(value)) return mismatch('an array');
      return value.flatMap((item, index) => validate(schema.items!, item, `${path}[${index}]`));
    case 'object': {
      if (typeof value !== 'object' || value === null || Array.isArray(value)) return mismatch('an object');
      const { properties = {}, required = [], additionalProperties } = schema;
      const missing = required.filter((name) => !(name in value)).map((name) => `${path}.${name}: missing`);
      const propertyErrors = Object.entries(value).flatMap(([name, part]) => {
        const known = properties[name] ?? additionalProperties;
        if (!known) return [`${path}.${name}: not in the schema`];
        return known === true ? [] : validate(known, part, `${path}.${name}`);
      });
      return [...missing, ...propertyErrors];
    }
    default:
      return [];
  }
}

function resolveRef({ components }: OpenAPIObject, ref: string): Schema {
  return components!.schemas![ref.split('/').at(-1)!] as Schema;
}

/** Limits generated dates to four-digit years. For other years, `toISOString` uses an extended format. */
const FOUR_DIGIT_YEARS = {
  noInvalidDate: true,
  min: new Date('0001-01-01T00:00:00Z'),
  max: new Date('9999-12-31T23:59:59.999Z'),
};

/** Values that exist in the application under test, such as target names, by field name. */
export type KnownValues = Readonly<Record<string, readonly string[]>>;

/**
 * Generates values for a schema. 95% of the values are valid, and the rest are arbitrary JSON. Valid values are
 * preferably taken from the `known` parameter.
 */
export function arbitraryValue(
  document: OpenAPIObject,
  schema: Schema,
  known: KnownValues,
  field = '',
): fc.Arbitrary<unknown> {
  const arbitrary = arbitraryValidValue(document, schema, known, field);
  return fc.oneof({ weight: 19, arbitrary }, { weight: 1, arbitrary: fc.jsonValue() });
}

function arbitraryValidValue(
  document: OpenAPIObject,
  schema: Schema,
  known: KnownValues,
  field: string,
): fc.Arbitrary<unknown> {
  if (schema.$ref) return arbitraryValidValue(document, resolveRef(document, schema.$ref), known, field);
  if (schema.allOf) return arbitraryValidValue(document, schema.allOf[0]!, known, field);
  if (schema.enum) return fc.constantFrom(...schema.enum);
  switch (schema.type) {
    case 'string': {
      if (schema.format === 'date-time') return fc.date(FOUR_DIGIT_YEARS).map((date) => date.toISOString());
      const text = fc.string({ minLength: 1, maxLength: schema.maxLength ?? 100 });
      const values = known[field] ?? [];
      return values.length === 0 ? text : fc.oneof({ weight: 9, arbitrary: fc.constantFrom(...values) }, text);
    }
    case 'integer':
    case 'number':
      return fc.integer({ min: schema.minimum ?? 0, max: schema.maximum ?? 1_000 });
    case 'boolean':
      return fc.boolean();
    case 'array':
      return fc.array(arbitraryValue(document, schema.items!, known, field), { minLength: 1, maxLength: 3 });
    default:
      return arbitraryObject(document, schema.properties ?? {}, known, schema.required);
  }
}

/** Generates objects with these properties. Optional fields are usually omitted, as in real requests. */
export function arbitraryObject(
  document: OpenAPIObject,
  properties: Readonly<Record<string, Schema>>,
  known: KnownValues,
  required: readonly string[] = [],
): fc.Arbitrary<object> {
  const values = Object.entries(properties).map(([name, schema]) => {
    const value = arbitraryValue(document, schema, known, name);
    return [name, required.includes(name) ? value : fc.oneof({ weight: 3, arbitrary: fc.constant(undefined) }, value)];
  });
  const record = fc.record(Object.fromEntries(values) as Record<string, fc.Arbitrary<unknown>>);
  return record.map((all) => Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)));
}
