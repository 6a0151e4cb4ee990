/**
 * Converts a payload to the JSON value that is stored, following the rules of `JSON.stringify`. If JSON or BSON would
 * change or lose a value, it throws an error with the path of that value.
 */
import { InvalidInputError } from '../../common/errors.js';
import type { JsonValue } from '../jobs.types.js';

/** The database rejects documents that are nested too deeply. */
const MAX_DEPTH = 90;

export function toJsonValue(payload: unknown, field: string): JsonValue {
  const root = { step: field };
  const value = convert(payload, root, '', new Set());
  if (value === undefined) throw invalid(root, `expected a JSON value, got ${typeof payload}`);
  return value;
}

/**
 * The path of a value within the payload, as a linked list. It is turned into a string only for an error message,
 * because building a string for every value is slow.
 */
interface PathNode {
  readonly up?: PathNode;
  readonly step: string | number;
}

function convert(raw: unknown, at: PathNode, key: string | number, parents: Set<object>): JsonValue | undefined {
  const value = unwrap(raw, at, key);
  switch (typeof value) {
    case 'undefined':
      return undefined;
    case 'string':
      if (!value.isWellFormed()) throw invalid(at, 'a string with an unpaired surrogate cannot be stored unchanged');
      return value;
    case 'boolean':
      return value;
    case 'number':
      if (!Number.isFinite(value)) throw invalid(at, `${value} has no JSON form`);
      return Object.is(value, -0) ? 0 : value;
    case 'object':
      return value === null ? null : convertContainer(value, at, parents);
    default:
      throw invalid(at, `a ${typeof value} has no JSON form`);
  }
}

/** Calls `toJSON` as `JSON.stringify` does, and unwraps objects like `new String('')`. */
function unwrap(raw: unknown, at: PathNode, key: string | number): unknown {
  if (typeof raw === 'string') return raw;
  if (raw instanceof Date && Number.isNaN(raw.getTime())) throw invalid(at, 'an invalid Date has no JSON form');
  const toJson = (raw as { toJSON?: unknown } | null | undefined)?.toJSON;
  const value: unknown = typeof toJson === 'function' ? toJson.call(raw, String(key)) : raw;
  if (value instanceof String || value instanceof Number || value instanceof Boolean) return value.valueOf();
  return value;
}

function convertContainer(value: object, at: PathNode, parents: Set<object>): JsonValue {
  if (parents.has(value)) throw invalid(at, 'the value contains itself');
  if (parents.size >= MAX_DEPTH) throw invalid(at, `nested deeper than ${MAX_DEPTH} levels`);
  if (value instanceof Map || value instanceof Set) {
    throw invalid(at, `a ${value.constructor.name} would be sent as {}: convert it to an object or a list`);
  }
  if (!Array.isArray(value) && hasOnlyHiddenState(value)) {
    const what =
      value instanceof Promise ? 'a promise (missing await?)' : `an object of class ${value.constructor.name}`;
    throw invalid(at, `${what} would be sent as {}. Give it a toJSON(), or convert it`);
  }
  parents.add(value);
  try {
    return Array.isArray(value) ? convertArray(value, at, parents) : convertObject(value, at, parents);
  } finally {
    parents.delete(value);
  }
}

/**
 * Detects class instances that have methods but no enumerable fields. JSON would lose the state of such an instance. An
 * empty DTO has no methods, so it is not reported.
 */
function hasOnlyHiddenState(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  // Unlike a comparison with `Object.prototype`, this check also recognizes plain objects from a `vm` context.
  const isPlain = prototype === null || Object.getPrototypeOf(prototype) === null;
  return !isPlain && Object.keys(value).length === 0 && Object.getOwnPropertyNames(prototype).length > 1;
}

function convertArray(value: readonly unknown[], at: PathNode, parents: Set<object>): JsonValue[] {
  return Array.from(value, (item, index) => convert(item, { up: at, step: index }, index, parents) ?? null);
}

function convertObject(value: object, at: PathNode, parents: Set<object>): { [key: string]: JsonValue } {
  const result: { [key: string]: JsonValue } = {};
  for (const [key, item] of Object.entries(value)) {
    const childPath = { up: at, step: key };
    if (key === '_bsontype' || key === '__proto__') throw invalid(childPath, 'this name cannot be stored');
    if (key.includes('\0') || !key.isWellFormed()) {
      throw invalid(at, `the name ${JSON.stringify(key)} cannot be stored`);
    }
    const converted = convert(item, childPath, key, parents);
    if (converted !== undefined) result[key] = converted;
  }
  return result;
}

function invalid(at: PathNode, reason: string): InvalidInputError {
  const path = pathOf(at);
  return new InvalidInputError('invalid_payload', `${path}: ${reason}`, path);
}

function pathOf({ up, step }: PathNode): string {
  if (!up) return String(step);
  return typeof step === 'number' ? `${pathOf(up)}[${step}]` : `${pathOf(up)}.${step}`;
}
