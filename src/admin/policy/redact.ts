/**
 * Masks what a target calls secret, in a copy. `*` in a path stands for any one name, and for a value that has none.
 * Lists need no step in a path: `items.secret` is the secret of every item. A name may itself hold dots. Pure.
 */
import type { JsonValue } from '../../jobs/jobs.types.js';

export const REDACTED = '[redacted]';

export function redact(payload: JsonValue, paths: readonly string[]): JsonValue {
  return paths.reduce<JsonValue>((value, path) => mask(value, path.split('.')), payload);
}

/** Names of headers have no case; `*`: all of them. */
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
  if (typeof value !== 'object' || value === null) return path.every((step) => step === '*') ? REDACTED : value;
  if (Array.isArray(value)) {
    // The path does not end at this list, so it goes on in its items.
    return value.map((item, index) => mask(item, name === '*' || name === String(index) ? rest : path));
  }
  return Object.fromEntries(
    Object.entries(value).map(([own, inner]): [string, JsonValue] => [
      own,
      stepsOf(own, path).reduce((masked, steps) => mask(masked, path.slice(steps)), inner),
    ]),
  );
}

/** How many steps of the path the name may stand for: one, or where it holds dots as many as it has parts. */
function stepsOf(name: string, path: readonly string[]): number[] {
  const parts = name.split('.');
  const whole = path[0] === '*' || path[0] === name ? [1] : [];
  const byPart = parts.length > 1 && parts.every((part, index) => path[index] === '*' || path[index] === part);
  return byPart ? [...whole, parts.length] : whole;
}
