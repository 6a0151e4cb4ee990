/** Masking of payloads by a target's `redact` paths. */
import { expect, it } from '@jest/globals';
import { redact, redactHeaders } from '../../../src/admin/policy/redact.js';
import type { JsonValue } from '../../../src/jobs/jobs.types.js';

const X = '[redacted]';

it.each<[name: string, payload: JsonValue, paths: string[], shown: JsonValue]>([
  ['nothing without paths', { a: 1 }, [], { a: 1 }],
  ['a property', { a: 1, b: 2 }, ['a'], { a: X, b: 2 }],
  ['a nested property', { a: { b: 1, c: 2 } }, ['a.b'], { a: { b: X, c: 2 } }],
  ['a whole branch', { a: { b: { c: 1 } } }, ['a'], { a: X }],
  ['a whole array', { a: [1, 2] }, ['a'], { a: X }],
  [
    'a property of every item, with a wildcard',
    { a: [{ s: 1 }, { s: 2, t: 3 }] },
    ['a.*.s'],
    { a: [{ s: X }, { s: X, t: 3 }] },
  ],
  ['a property of every item, without a wildcard', { a: [{ s: 1 }, { s: 2 }] }, ['a.s'], { a: [{ s: X }, { s: X }] }],
  ['a property in nested arrays', { a: [[{ s: 1 }]] }, ['a.s'], { a: [[{ s: X }]] }],
  ['one item by index', { a: ['x', 'y'] }, ['a.1'], { a: ['x', X] }],
  ['every property, with a wildcard', { a: { b: 1, c: 2 } }, ['a.*'], { a: { b: X, c: X } }],
  ['several paths', { a: 1, b: { c: 2 } }, ['a', 'b.c'], { a: X, b: { c: X } }],
  ['overlapping paths', { a: { b: 1 } }, ['a', 'a.b'], { a: X }],
  ['null and false', { a: null, b: false }, ['a', 'b'], { a: X, b: X }],
  ['nothing if the path does not exist', { a: 1, c: 'text' }, ['b', 'a.b', 'c.length'], { a: 1, c: 'text' }],
  ['nothing if the payload is not an object', 'text', ['a'], 'text'],
  ['a string payload, with a wildcard', 'text', ['*'], X],
  ['a primitive value above the depth of a wildcard path', { a: 'text', b: { c: 1 } }, ['*.*'], { a: X, b: { c: X } }],
  [
    'a property whose name contains a dot',
    { 'card.number': 1, card: { number: 2 } },
    ['card.number'],
    { 'card.number': X, card: { number: X } },
  ],
  ['a child of a property with a dot', { 'a.b': { c: 1, d: 2 } }, ['a.b.c'], { 'a.b': { c: X, d: 2 } }],
  [
    'a property with a dot, with a wildcard',
    { 'a.b': 1, c: [{ 'd.e': 2 }] },
    ['*.b', 'c.*.d.e'],
    { 'a.b': X, c: [{ 'd.e': X }] },
  ],
  ['items of a top-level array', [{ s: 1 }], ['s'], [{ s: X }]],
])('masks %s', (_, payload, paths, redacted) => {
  const before = JSON.stringify(payload);
  expect(redact(payload, paths)).toEqual(redacted);
  expect(JSON.stringify(payload)).toBe(before);
});

it('masks headers by name, ignoring case', () => {
  const headers = { Authorization: 'Bearer x', event_id: 'e-1' };
  expect(redactHeaders(headers, ['authorization', 'none'])).toEqual({ Authorization: X, event_id: 'e-1' });
  expect(redactHeaders(headers, ['*'])).toEqual({ Authorization: X, event_id: X });
  expect(redactHeaders(headers, [])).toEqual(headers);
});

it('treats __proto__ as an ordinary property', () => {
  const payload = JSON.parse('{"__proto__":{"s":1},"a":2}') as JsonValue;
  const redacted = redact(payload, ['a']);
  expect(JSON.stringify(redacted)).toBe('{"__proto__":{"s":1},"a":"[redacted]"}');
  expect(JSON.stringify(redact(payload, ['__proto__.s']))).toBe('{"__proto__":{"s":"[redacted]"},"a":2}');
});
