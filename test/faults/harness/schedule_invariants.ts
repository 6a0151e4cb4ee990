/** Checks that each scheduled time (slot) gets exactly one job, that the job runs, and that the schedule continues. */
import { groupBy, type Evidence, type Run, type Violation } from './scenario_run_data.js';
import { LEASE_MS } from './pod_settings.js';

/** A RUNNING cron job counts as stuck if its schedule has advanced more than this many ms past the job's time. */
const STUCK_MS = 4 * LEASE_MS;

export function checkSchedules(evidence: Evidence, runs: readonly Run[]): Violation[] {
  return [
    ...findDuplicateSlots(runs),
    ...findLostSlots(evidence, runs),
    ...findDeadSlots(evidence),
    ...findStuckSlots(evidence),
    ...findStoppedSchedules(evidence),
  ];
}

/** Each scheduled time (slot) must get only one job, regardless of the number of pods. */
function findDuplicateSlots(runs: readonly Run[]): Violation[] {
  const slots = groupBy(
    runs.filter(({ slot }) => slot !== undefined),
    ({ target, slot }) => `${target} ${slot}`,
  );
  return [...slots].flatMap(([slot, slotRuns]) => {
    const ids = new Set(slotRuns.map(({ id }) => id));
    return ids.size > 1 ? [{ invariant: 'slot' as const, text: `${ids.size} jobs were created for ${slot}` }] : [];
  });
}

/**
 * No scheduled time (slot) may be lost. For each slot that the scheduler processed, one of these must be true:
 * - The slot's job succeeded.
 * - The slot's job is still in the database.
 * - The slot is recorded as skipped.
 */
function findLostSlots({ lines, schedules, slot_jobs }: Evidence, runs: readonly Run[]): Violation[] {
  const ran = runs.filter(({ ended, slot }) => slot !== undefined && ended?.result === 'ok');
  const seen = new Set([
    ...ran.map(({ target, slot }) => `${target} ${slot}`),
    ...[...slot_jobs, ...lines.filter((line) => line.what === 'skipped')].map(
      ({ code, slot }) => `schedule:${code} ${slot}`,
    ),
  ]);
  return schedules.flatMap(({ code, slots, skipped }) =>
    slots
      .filter((slot) => !seen.has(`schedule:${code} ${slot}`) && !skipped.includes(slot))
      .map((slot): Violation => ({
        invariant: 'slot',
        text: `${code}: slot ${slot} was processed, but disappeared without a successful run`,
      })),
  );
}

/** Injected faults must not make a scheduled job DEAD. */
function findDeadSlots({ slot_jobs, expectDead }: Evidence): Violation[] {
  return slot_jobs
    .filter(({ status }) => status === 'DEAD')
    .filter(({ code, slot }) => !expectDead({ n: `${code}@${slot}`, target: `schedule:${code}`, behaviour: 'ok' }))
    .map(({ code, slot }) => ({ invariant: 'slot', text: `${code}: ${slot} is DEAD` }));
}

/** A scheduled job whose pod died must run again. It must not stay RUNNING while its schedule advances. */
function findStuckSlots({ schedules, slot_jobs }: Evidence): Violation[] {
  const newest = new Map(
    schedules.map(({ code, slots, skipped }) => [
      code,
      Math.max(...[...slots, ...skipped].map((slot) => Date.parse(slot))),
    ]),
  );
  return slot_jobs
    .filter(({ status, code, slot }) => status === 'RUNNING' && newest.get(code)! - Date.parse(slot) > STUCK_MS)
    .map(({ code, slot }) => ({
      invariant: 'slot',
      text: `${code}: slot ${slot} is still RUNNING although the schedule has advanced`,
    }));
}

/** Every schedule must have a next run time. */
function findStoppedSchedules({ schedules }: Evidence): Violation[] {
  return schedules
    .filter(({ next_run_at }) => next_run_at === undefined)
    .map(({ code }) => ({ invariant: 'slot', text: `${code} has no next slot` }));
}
