// Shared state of the scripts that list the installed package's public API. A fact is one line of text that describes a
// part of that API, such as an export, a route or a default.
import { createRequire } from 'node:module';
import { dirname } from 'node:path';

export const require = createRequire(import.meta.url);
export const root = dirname(require.resolve('sidelane/package.json'));
export const pkg = require('sidelane/package.json');

export const facts = {};
export const fact = (group, text) => (facts[group] ??= new Set()).add(text);
/** The required parameters, by route. */
export const demands = {};

/** Flattens an object into lines such as `jobs.lease.ttl_ms = 30000`. */
export const leaves = (value, path) =>
  value?.constructor === Object && Object.keys(value).length > 0
    ? Object.getOwnPropertyNames(value).flatMap((key) => leaves(value[key], `${path}.${key}`))
    : typeof value === 'function' || value === undefined
      ? []
      : [`${path} = ${JSON.stringify(value)}`];
