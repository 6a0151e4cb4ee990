import { expect, it } from '@jest/globals';
import { parseDemoArguments } from '../../scripts/demo/arguments.js';
import { AT_LEAST_ONCE_TOPIC, AT_MOST_ONCE_TOPIC } from '../../scripts/demo/receiver_interface.js';
import { countEvents, violations, type DemoJob } from '../../scripts/demo/delivery_checks.js';
import type { DeathClass } from '../../src/jobs/policy/dead_job_causes.js';

/**
 * Runs the demo's delivery checks and returns the violations. The test data is one customer order with the committed
 * versions 1, 2 and 3. Each version has a job with status DONE. Parameters:
 * - `arrived`: the versions that were received.
 * - `second`: changes to the job of version 2, or `'missing'` to remove that job.
 */
function findViolations(arrived: number[], second: Partial<DemoJob> | 'missing' = {}, topic = AT_MOST_ONCE_TOPIC) {
  const job = (event_id: string): DemoJob => ({ target: `kafka:${topic}`, status: 'DONE', headers: { event_id } });
  const jobs = [job('e1'), ...(second === 'missing' ? [] : [{ ...job('e2'), ...second }]), job('e3')];
  const arrivals = arrived.map((version) => ({
    topic,
    event_id: `e${version}`,
    delivery_no: 'DO-1',
    status: 'picked',
    version,
  }));
  return violations(countEvents({ committed: ['e1', 'e2', 'e3'], arrivals, jobs }));
}

const dead = (cause: DeathClass) => ({ status: 'DEAD', death: { class: cause, error: '', group: '' } }) as const;

it('passes when every event arrived and the DONE jobs are kept', () => expect(findViolations([1, 2, 3])).toEqual([]));

it('fails for a lost event, whether its job is DONE or missing', () => {
  expect(findViolations([1, 3])).toEqual(['lost']);
  expect(findViolations([1, 3], 'missing')).toEqual(['lost']);
});

it('fails for a duplicate on the at-most-once topic only', () => {
  expect(findViolations([1, 2, 1, 3])).toEqual(['duplicates_at_most_once']);
  expect(findViolations([1, 2, 1, 3], {}, AT_LEAST_ONCE_TOPIC)).toEqual([]);
});

it('fails for a reordered event', () => expect(findViolations([1, 3, 2])).toEqual(['out_of_order']));

it('fails for an event that was never committed', () => expect(findViolations([1, 2, 3, 4])).toEqual(['uncommitted']));

it('fails for a job that is still waiting', () =>
  expect(findViolations([1, 3], { status: 'PENDING' })).toEqual(['waiting']));

it('accepts a DEAD job only for an interrupted at-most-once send', () => {
  expect(findViolations([1, 3], dead('taken_over'))).toEqual([]);
  expect(findViolations([1, 3], dead('rejected'))).toEqual(['dead_unexpected']);
  expect(findViolations([1, 3], dead('taken_over'), AT_LEAST_ONCE_TOPIC)).toEqual(['dead_unexpected']);
});

it('fails when nothing happened', () => {
  expect(violations(countEvents({ committed: [], arrivals: [], jobs: [] }))).toEqual(['delivered']);
});

it.each([
  ['--orders many', '--orders: expected a whole number'],
  ['--hints of', '--hints: expected one of on, off'],
  ['notification', "'notification'"],
  ['notifications --count 0', '--count: expected a whole number'],
])('rejects the arguments %s', (line, message) => expect(() => parseDemoArguments(line.split(' '))).toThrow(message));
