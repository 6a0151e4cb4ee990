/**
 * Returns copies of payloads and headers in which the secret values are masked.
 *
 * Dotted paths, such as `user.password`, select the secrets of a payload:
 * - `*` matches any one property name.
 * - `user.*` also masks `user` itself if `user` is not an object, but a string or a number.
 * - Array indexes are optional: `items.secret` masks `secret` in every item.
 * - A path also matches a single property whose name contains dots, such as `'user.password'`.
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
    // If the first path segment is `*` or the item's index, apply the rest of the path to the item. Otherwise apply the
    // whole path, because indexes are optional.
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
 * Matches a property name against the start of `path`. For each possible match, returns the number of path segments
 * that it uses. A name with dots can match in two ways. For the name `a.b` and the path `*.b`, the result is `[1, 2]`:
 * the name matches `*` alone, and it also matches `*.b`.
 */
function matchLengths(name: string, path: readonly string[]): number[] {
  const parts = name.split('.');
  const singleSegment = path[0] === '*' || path[0] === name ? [1] : [];
  const matchesAllParts = parts.length > 1 && parts.every((part, index) => path[index] === '*' || path[index] === part);
  return matchesAllParts ? [...singleSegment, parts.length] : singleSegment;
}
