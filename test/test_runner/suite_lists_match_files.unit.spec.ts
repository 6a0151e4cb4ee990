/** Checks that the suite lists in scripts/test/suite_lists.ts match the test files. */
import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { allSuites, ALONE, fileOf, isUnit, QUICK, REQUIRED_BY, SIZED } from '../../scripts/test/suite_lists.js';

const suites = allSuites();
const containing = (code: RegExp) =>
  suites.filter((suite) => !isUnit(suite) && code.test(readFileSync(fileOf(suite), 'utf8')));

it('names only suites that exist', () => {
  expect([QUICK, ALONE, ...Object.values(REQUIRED_BY)].flat().filter((suite) => !suites.includes(suite))).toEqual([]);
});

it('lists every suite that has a large size', () => expect(containing(/\bsized\(/)).toEqual(SIZED));

it.each([
  ['Kafka', /env\['KAFKA_BROKERS'\](?! =)/],
  ['a local Kafka', /\bstart(Kafka|SecuredBroker)\(/],
  ['Redis', /\bTestRedis\./],
  ['a browser', /\b(startBrowser|setUpBrowserTests)\(\)/],
] as const)('lists every suite that needs %s', (name, code) => {
  expect(containing(code)).not.toEqual([]);
  expect(REQUIRED_BY[name]).toEqual(expect.arrayContaining(containing(code)));
});
