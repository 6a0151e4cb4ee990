import { beforeEach, expect, it } from '@jest/globals';
import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { OutageGrace } from '../../../src/jobs/pod/outage_grace_period.js';
import { FakeClock } from '../../support/fake_clock.js';

let clock: FakeClock;
let outage: OutageGrace;
const cutoff = (): number => outage.takeoverCutoff().getTime();

beforeEach(() => {
  clock = new FakeClock(0);
  outage = new OutageGrace(JOBS_DEFAULTS, clock);
  clock.advance(5_000);
});

it('protects leases that expired in an outage until one heartbeat interval after it', () => {
  outage.failed('heartbeat', 5_000);
  clock.advance(100_000);
  outage.failed('heartbeat', 95_000);
  outage.succeeded('sweep');
  expect(cutoff()).toBe(5_000);
  outage.succeeded('heartbeat');
  clock.advance(9_999);
  expect(cutoff()).toBe(5_000);
  clock.advance(1);
  expect(cutoff()).toBe(115_000);
});

it('delays no takeover after a short failure', () => {
  outage.failed('heartbeat', 5_000);
  clock.advance(2_000);
  outage.succeeded('heartbeat');
  expect(cutoff()).toBe(7_000);
});

it('delays no takeover while heartbeats time out on a database that still serves them', () => {
  clock.advance(3_000);
  outage.succeeded('heartbeat');
  clock.advance(12_000);
  outage.failed('heartbeat', 5_000);
  expect(cutoff()).toBe(20_000);
});
