/**
 * Runs random scenarios in which two pods crash, stall and lose database responses. Checks four guarantees of the fast
 * lane: at-most-once delivery, job order, one owner per partition, and no lost jobs. On a violation, fast-check prints
 * the shortest failing scenario and its seed.
 */
import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import type { CellRules, Guard } from './model/simulated_pod.js';
import { runModelScenario, type Step } from './model/run_model_scenario.js';

const pod = fc.constantFrom(0, 1);
/** The durations that a step can use. 31 s is long enough for a partition lease to expire. */
const seconds = fc.constantFrom(1, 5, 12, 31);
const key = fc.constantFrom('a', 'b', 'c');
const delay_s = fc.constantFrom(0, 0, 0, 20);
const kind = fc.constantFrom('answered', 'unreachable', 'unknown');

const action = <Do extends Step['do']>(name: Do): fc.Arbitrary<Do> => fc.constant(name);

const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 10, arbitrary: fc.record({ do: action('advance'), pod, trips: fc.integer({ min: 1, max: 16 }) }) },
  { weight: 4, arbitrary: fc.record({ do: action('enqueue'), key, version: fc.nat(9), delay_s }) },
  { weight: 3, arbitrary: fc.record({ do: action('let time pass'), seconds }) },
  { weight: 2, arbitrary: fc.record({ do: action('fail a run'), after: fc.nat(3), kind }) },
  { weight: 1, arbitrary: fc.record({ do: action('restart'), pod }) },
  { weight: 1, arbitrary: fc.record({ do: action('lose a reply'), pod }) },
  { weight: 1, arbitrary: fc.record({ do: action('database outage'), seconds }) },
  { weight: 1, arbitrary: fc.record({ do: action('retry a dead job') }) },
);
const scenario = fc.array(step, { maxLength: 150, size: 'max' });

const cell = fc.constantFrom<CellRules[]>(
  { mode: 'at_most_once', max_in_flight: 1 },
  { mode: 'at_most_once', max_in_flight: 3 },
  { mode: 'at_least_once', max_in_flight: 4 },
);

const guarantees = (without?: Guard) =>
  fc.property(cell, scenario, (rules, steps) => expect(runModelScenario(rules, steps, without)).toEqual([]));

describe('the fast lane model', () => {
  it('keeps its guarantees in random failure scenarios', () => fc.assert(guarantees(), { seed: 1, numRuns: 500 }));

  it.each<[Guard, RegExp]>([
    ['marker', /at most once/],
    ['recovery', /at most once/],
    ['outcome retry', /at most once/],
    ['ordered read', /order/],
    ['revision', /order/],
    ['lease check', /one owner/],
  ])('violates a guarantee without its %s', (guard, violation) => {
    const found = fc.check(guarantees(guard), { seed: 1, numRuns: 10_000, endOnFailure: true });
    expect(String(found.errorInstance)).toMatch(violation);
  });
});
