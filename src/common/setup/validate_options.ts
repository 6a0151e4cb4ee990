/** Validates an options object against a table of rules. Reports all errors together, each with its option path. */
import { didYouMean } from './did_you_mean.js';

export interface Rule {
  readonly int?: readonly [min: number, max: number];
  readonly number?: readonly [min: number, max: number];
  /** A non-empty array of integers in this range. */
  readonly ints?: readonly [min: number, max: number];
  readonly oneOf?: readonly string[];
  readonly boolean?: true;
  /** A string that matches `pattern`. The error message uses `description` to say what is expected. */
  readonly text?: readonly [pattern: RegExp, description: string];
  /** An array of strings. Each string is validated as for the rule `text`. */
  readonly texts?: readonly [pattern: RegExp, description: string];
  /** An object whose values are strings. */
  readonly textsByName?: true;
  /** An object whose values are URLs. The array lists the allowed protocols. */
  readonly urlsByName?: readonly string[];
  /** An object. The array lists the methods that the object must have. */
  readonly object?: readonly string[];
  /** A function or `undefined`. */
  readonly function?: true;
  /** A list of classes or objects. */
  readonly classes?: true;
  /**
   * An empty string, or a URL with one of these protocols. Errors never show the value, which may contain a password.
   */
  readonly secretUrl?: readonly string[];
}

/** Maps each option path, such as `lease.ttl_ms`, to its rule. */
export type Rules = Readonly<Record<string, Rule>>;

export function checkOptions<T>(name: string, raw: unknown, defaults: T, rules: Rules): { value: T; errors: string[] } {
  const errors: string[] = [];
  const value = merge(name, '', raw ?? {}, defaults as Record<string, unknown>, rules, errors);
  for (const [path, rule] of Object.entries(rules)) {
    const error = validateValue(rule, getByPath(value, path));
    if (error) errors.push(`${name}.${path}: ${error}`);
  }
  return { value: value as T, errors };
}

function merge(
  name: string,
  prefix: string,
  raw: unknown,
  defaults: Record<string, unknown>,
  rules: Rules,
  errors: string[],
): Record<string, unknown> {
  const result = { ...defaults };
  if (typeof raw !== 'object' || raw === null || Array.isArray(raw)) {
    errors.push(`${[name, prefix].filter(Boolean).join('.')}: expected an object, got ${formatValue(raw)}`);
    return result;
  }
  for (const [key, given] of Object.entries(raw)) {
    const path = prefix ? `${prefix}.${key}` : key;
    const isGroup = !Object.hasOwn(rules, path) && Object.keys(rules).some((known) => known.startsWith(`${path}.`));
    if (isGroup) {
      if (given !== undefined) {
        result[key] = merge(name, path, given, defaults[key] as Record<string, unknown>, rules, errors);
      }
    } else if (!Object.hasOwn(rules, path)) {
      errors.push(`${name}.${path}: unknown option${didYouMean(path, Object.keys(rules))}`);
    } else if (given !== undefined) {
      result[key] = given;
    }
  }
  return result;
}

function getByPath(value: unknown, path: string): unknown {
  return path.split('.').reduce<unknown>((node, key) => (node as Record<string, unknown> | undefined)?.[key], value);
}

function validateValue(rule: Rule, value: unknown): string | undefined {
  if (rule.int && !isIntIn(value, rule.int))
    return `expected a whole number ${formatRange(rule.int)}, got ${formatValue(value)}`;
  if (rule.number && !isNumberIn(value, rule.number))
    return `expected a number ${formatRange(rule.number)}, got ${formatValue(value)}`;
  if (rule.ints) {
    const bounds = rule.ints;
    if (!Array.isArray(value) || value.length === 0 || !value.every((item) => isIntIn(item, bounds))) {
      return `expected a list of whole numbers ${formatRange(bounds)}, got ${formatValue(value)}`;
    }
  }
  if (rule.oneOf && !rule.oneOf.includes(value as string)) {
    return `expected one of ${rule.oneOf.join(', ')}, got ${formatValue(value)}`;
  }
  if (rule.text && !(typeof value === 'string' && rule.text[0].test(value))) {
    return `expected ${rule.text[1]}, got ${formatValue(value)}`;
  }
  if (rule.texts) {
    const [pattern, description] = rule.texts;
    const isValid = Array.isArray(value) && value.every((item) => typeof item === 'string' && pattern.test(item));
    if (!isValid) return `expected ${description}, got ${formatValue(value)}`;
  }
  if (rule.textsByName && !isStringRecord(value)) return `expected an object of strings, got ${formatValue(value)}`;
  if (rule.urlsByName) {
    const invalidEntry =
      isStringRecord(value) && Object.entries(value).find(([, url]) => url === '' || !isUrlOf(url, rule.urlsByName!));
    if (invalidEntry !== undefined)
      return `expected an object of URLs that begin with ${formatProtocols(rule.urlsByName)}${invalidEntry ? `, got an invalid URL for ${invalidEntry[0]}` : ''}`;
  }
  if (rule.boolean && typeof value !== 'boolean') return `expected true or false, got ${formatValue(value)}`;
  if (rule.function && value !== undefined && typeof value !== 'function') {
    return `expected a function, got ${formatValue(value)}`;
  }
  if (rule.classes && !(Array.isArray(value) && value.every((item) => /function|object/.test(typeof item) && item))) {
    return `expected a list of classes or instances, got ${formatValue(value)}`;
  }
  if (rule.secretUrl && !isUrlOf(value, rule.secretUrl)) {
    return `expected a URL that begins with ${formatProtocols(rule.secretUrl)}`;
  }
  if (rule.object) {
    const missing = rule.object.filter((method) => typeof (value as Record<string, unknown>)?.[method] !== 'function');
    if (missing.length > 0) return `expected an object with ${rule.object.join(' and ')}, got ${formatValue(value)}`;
  }
  return undefined;
}

const formatProtocols = (protocols: readonly string[]): string =>
  protocols.map((protocol) => `${protocol}//`).join(' or ');

function isUrlOf(value: unknown, protocols: readonly string[]): boolean {
  if (typeof value !== 'string') return false;
  return value === '' || (URL.canParse(value) && protocols.includes(new URL(value).protocol));
}

function isStringRecord(value: unknown): value is Record<string, string> {
  const isPlain = typeof value === 'object' && value !== null && !Array.isArray(value);
  return isPlain && Object.values(value).every((item) => typeof item === 'string');
}

function isNumberIn(value: unknown, [min, max]: readonly [number, number]): boolean {
  return typeof value === 'number' && value >= min && value <= max;
}

function isIntIn(value: unknown, bounds: readonly [number, number]): boolean {
  return Number.isSafeInteger(value) && isNumberIn(value, bounds);
}

function formatRange([min, max]: readonly [number, number]): string {
  return `from ${min} to ${max}`;
}

function formatValue(value: unknown): string {
  if (typeof value === 'function') return 'a function';
  if (typeof value === 'string' && value.includes('://')) return 'a URL'; // a URL may contain a password
  try {
    return JSON.stringify(value)?.slice(0, 80) ?? String(value);
  } catch {
    return typeof value;
  }
}
