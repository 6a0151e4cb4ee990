import { setTimeout as sleep } from 'node:timers/promises';
import { readEventLogs, type LogLine } from '../harness/event_log.js';
import { PodProcess } from '../harness/pod_remote_control.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';
import { findDstTransitions, type DstTransition } from '../harness/dst_transitions.js';

const MINUTE = 60_000;
/**
 * At a daylight saving change, clocks move by an hour in Berlin and New York, and by 30 minutes on Lord Howe Island. In
 * Santiago, the change skips midnight.
 */
const ZONES = ['Europe/Berlin', 'Australia/Lord_Howe', 'America/Santiago', 'America/New_York'];
const YEAR = 2028; // must be in the future, because the database clock may only move forward
/**
 * Each test case checks one moment near a clock change. The pods start about `LEAD_MS` before that moment, and run
 * until `TAIL_MS` after that moment.
 */
const LEAD_MS = 1_500;
const TAIL_MS = 4_000;
/** The pods must be ready at least this long before the moment that a test case checks. */
const MIN_LEAD_MS = 500;

/** Returns a cron expression, with seconds, that fires daily at this local time. */
function daily(wall: number): string {
  const local = new Date(wall);
  return `${local.getUTCSeconds()} ${local.getUTCMinutes()} ${local.getUTCHours()} * * *`;
}

interface Expected {
  code: string;
  from: number;
  instant: number;
  to: number;
  slots: number[];
}

interface Year {
  gap: DstTransition;
  overlap: DstTransition;
}

/** One moment to test (`at`), and the run times (`slots`) that the schedule must produce near that moment. */
interface TestCase {
  code: string;
  at(year: Year): number;
  slots(year: Year): number[];
}

const IN_GAP: TestCase = { code: 'in_gap', at: ({ gap }) => gap.at, slots: ({ gap }) => [gap.at] };
/** The first occurrence of the local time that repeats when the clocks go back. */
const firstOccurrence = ({ overlap }: Year): number => overlap.at - (overlap.before - overlap.after) + 1_000;
const FIRST_OCCURRENCE: TestCase = {
  code: 'in_overlap',
  at: firstOccurrence,
  slots: (year) => [firstOccurrence(year)],
};
const SECOND_OCCURRENCE: TestCase = { code: 'in_overlap', at: ({ overlap }) => overlap.at + 1_000, slots: () => [] };

function inYear(zone: string, year: number): Year {
  const changes = findDstTransitions(zone, year);
  const gap = changes.find(({ before, after }) => after > before)!;
  const overlap = changes.find(({ before, after }) => after < before)!;
  return { gap, overlap };
}

const expectations = new WeakMap<World, Expected[]>();

const databaseNow = (world: World): number => Date.now() + world.databaseClockMs;

/**
 * Sets the database clock to just before the moment that the test case checks, and runs pods with skewed clocks until
 * just after that moment. Returns undefined if the pods started too late.
 */
async function runPodsAround(
  world: World,
  { code, at, slots }: TestCase,
  { year, signs }: { year: Year; signs: readonly number[] },
): Promise<Expected | undefined> {
  const instant = at(year);
  world.databaseClockMs = Math.round(instant - LEAD_MS - 1.5 * PodProcess.bootMs) - Date.now();
  for (const sign of signs) {
    await world.start({ clock_offset_ms: world.databaseClockMs + sign * 5 * MINUTE });
  }
  await Promise.all(world.alive.map((pod) => world.up(pod)));
  const from = databaseNow(world);
  if (from > instant - MIN_LEAD_MS) return undefined;
  await sleep(instant + TAIL_MS - from);
  // Wait until the expected scheduled runs have started. A busy machine may fall several seconds behind, and if several
  // runs of a schedule are due at once, only the newest one starts.
  const expected = slots(year).length;
  await until(() => {
    const lines = readEventLogs(world.folder);
    const ran = slotsOf(lines, code, { from, to: Infinity });
    return ran.length >= expected && slotsOf(lines, 'often', { from: instant, to: Infinity }).length > 0;
  });
  return { code, from, instant, to: databaseNow(world), slots: slots(year) };
}

async function stop(world: World): Promise<void> {
  const pods = world.alive;
  for (const pod of pods) pod.terminate();
  await Promise.all(pods.map((pod) => pod.ended));
}

/** Each scheduled occurrence must get exactly one job, even if daylight saving time skips or repeats its local time. */
export const daylightSaving: Scenario = {
  name: 'daylight_saving',
  about: 'daylight saving time starts and ends while pod clocks are five minutes off; each slot must get one job',
  pods: 0,
  async run(world) {
    const zone = world.random.pick(ZONES);
    const [first] = findDstTransitions(zone, YEAR);
    const { gap, overlap } = inYear(zone, YEAR);
    world.defaults = { schedules: schedulesOf(zone, gap, overlap), produce_per_s: 5 };
    world.fault(`${zone}: pods run around a skipped local time and both occurrences of a repeated one`);
    const order =
      first!.at === gap.at
        ? [IN_GAP, FIRST_OCCURRENCE, SECOND_OCCURRENCE]
        : [FIRST_OCCURRENCE, SECOND_OCCURRENCE, IN_GAP];
    const expected: Expected[] = [];
    let year = YEAR;
    for (const testCase of order) {
      let found: Expected | undefined;
      const signs = world.random.shuffle([1, -1]);
      world.fault(
        `${testCase.code}: the first pod is 5 minutes ${signs[0] === 1 ? 'ahead' : 'behind'}, and the second has the opposite offset`,
      );
      // If the pods started too late, try again with the next year's transition.
      for (let tries = 3; tries > 0 && !found; tries--) {
        if (databaseNow(world) > testCase.at(inYear(zone, year))) year++;
        found = await runPodsAround(world, testCase, { year: inYear(zone, year), signs });
        if (testCase !== order.at(-1) || !found) await stop(world);
      }
      if (found) expected.push(found);
      else world.addViolation('scenario', 'the pods started too late for the daylight saving transition');
    }
    expectations.set(world, expected);
  },
  verify(world, lines) {
    for (const { code, from, instant, to, slots } of expectations.get(world)!) {
      const found = slotsOf(lines, code, { from, to });
      if (found.join() !== slots.join())
        world.addViolation('slot', `${code}: expected [${slots.map(iso).join()}], got [${found.map(iso).join()}]`);
      const often = slotsOf(lines, 'often', { from, to });
      if (!often.some((slot) => slot >= instant) || often.some((slot) => slot % 1_000 !== 0))
        world.addViolation(
          'slot',
          `the every-second schedule did not continue correctly after the transition: got [${often.map(iso).join()}]`,
        );
    }
  },
};

const iso = (at: number): string => new Date(at).toISOString();

/**
 * Returns three schedules: one at a skipped local time, one at a repeated local time, and one that fires every second.
 */
function schedulesOf(
  timezone: string,
  gap: DstTransition,
  overlap: DstTransition,
): { code: string; cron: string; timezone: string }[] {
  return [
    { code: 'in_gap', cron: daily(gap.before + 1_000), timezone },
    { code: 'in_overlap', cron: daily(overlap.after + 1_000), timezone },
    { code: 'often', cron: '* * * * * *', timezone },
  ];
}

/** Returns the scheduled time of each job that this schedule started. A time that got two jobs appears twice. */
function slotsOf(lines: readonly LogLine[], code: string, { from, to }: { from: number; to: number }): number[] {
  const jobs = new Map<string, number>();
  for (const line of lines) {
    if (line.what === 'start' && line.slot !== undefined && line.target === `schedule:${code}`) {
      jobs.set(line.id, Date.parse(line.slot));
    }
  }
  return [...jobs.values()].filter((slot) => slot >= from && slot <= to).sort((a, b) => a - b);
}
