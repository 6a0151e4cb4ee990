import { expect, it } from '@jest/globals';
import fc from 'fast-check';
import { normalizeErrorText } from '../../../src/jobs/policy/dead_job_causes.js';

it.each([
  ['422: recipient 4711 is unknown', '#: recipient # is unknown'],
  ['order 65f1c0ffee65f1c0ffee65f1 is closed', 'order # is closed'],
  ['no 1b9d6bcd-bbfd-4b2d-9b5d-ab8dfbbd4bed, no DO-0001', 'no #, no DO-#'],
  ['connect ECONNREFUSED 10.0.0.7:9092', 'connect ECONNREFUSED #.#.#.#:#'],
  ['mongodb://me:hunter2@db is gone', 'mongodb://***@db is gone'],
])('masks numbers and ids in "%s"', (text, kind) => {
  expect(normalizeErrorText(new Error(text))).toBe(kind);
});

it('normalizes error text idempotently', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'grapheme', maxLength: 1_200 }), (text) => {
      const kind = normalizeErrorText(text);
      expect(kind.length).toBeLessThanOrEqual(200);
      expect(normalizeErrorText(kind)).toBe(kind);
    }),
  );
});
