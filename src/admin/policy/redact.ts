/**
 * Returns copies of payloads and headers with their secret values masked.
 *
 * The secrets of a payload are given as dotted paths, such as `user.password`. In a path, `*` matches any one property
 * name. A trailing `*` also matches if there is no object: `user.*` masks `user` if it is a string or a number. Array
 * indexes are optional: `items.secret` masks `secret` in every item. Paths also match property names that contain dots.
 */
import type { JsonValue } from '../../jobs/jobs.types.js';

export const REDACTED = '[redacted]';

export function redact(payload: JsonValue, paths: readonly string[]): JsonValue {
  return paths.reduce<JsonValue>((value, path) => mask(value, path.split('.')), payload);
}

/** Masks the values of the headers listed in `names`, ignoring case. The name `*` masks all headers. */
export function redactHeaders(
  headers: Readonly<Record<string, string>>,
  names: readonly string[],
): Record<string, string> {
  const secret = new Set(names.map((name) => name.toLowerCase()));
  return Object.fromEntries(
    Object.entries(headers).map(([name, value]) => [
      name,
      secret.has('*') || secret.has(name.toLowerCase()) ? REDACTED : value,
    ]),
  );
}

function mask(value: JsonValue, path: readonly string[]): JsonValue {
  const [name, ...rest] = path;
  if (name === undefined) return REDACTED;
  if (typeof value !== 'object' || value === null) return path.every((segment) => segment === '*') ? REDACTED : value;
  if (Array.isArray(value)) {
    // An index or `*` consumes one path segment. Otherwise the whole path applies to each item.
    return value.map((item, index) => mask(item, name === '*' || name === String(index) ? rest : path));
  }
  return Object.fromEntries(
    Object.entries(value).map(([property, inner]): [string, JsonValue] => [
      property,
      matchLengths(property, path).reduce((masked, length) => mask(masked, path.slice(length)), inner),
    ]),
  );
}

/**
 * Returns how many segments at the start of `path` the property `name` can match. A name with dots can have two
 * results: `a.b` matches one segment of the path `*.b` (the `*`), or both segments.
 */
function matchLengths(name: string, path: readonly string[]): number[] {
  const parts = name.split('.');
  const singleSegment = path[0] === '*' || path[0] === name ? [1] : [];
  const matchesAllParts = parts.length > 1 && parts.every((part, index) => path[index] === '*' || path[index] === part);
  return matchesAllParts ? [...singleSegment, parts.length] : singleSegment;
}
