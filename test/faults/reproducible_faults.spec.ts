/**
 * Tests that the sequence of faults depends only on the seed, not on the speed of the machine. The scenarios run in a
 * fake environment without processes. To simulate a slow machine, the fake database returns a document only after
 * several queries.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { monotonicMs } from './harness/event_log.js';
import { NEW_TARGETS } from './harness/pod_settings.js';
import { KAFKA_FAULT_KINDS, planKafkaFaults, describeKafkaFault } from './harness/kafka_fault_plan.js';
import { SeededRandom } from './harness/seeded_random.js';
import type { PodOverrides, World } from './harness/scenario_environment.js';
import { SCENARIOS } from './scenarios/index.js';

/** The scenarios that can run in the fake environment. */
const NAMES = [
  'admins',
  'blocked_loop',
  'clocks',
  'crash_points_end',
  'crash_points_enqueue',
  'crash_points_hand_over',
  'crash_points_run',
  'cut_pod',
  'database_away',
  'frozen_pod',
  'lost_replies',
  'rolling_restart',
  'version_crash',
];

let folder = '';
beforeAll(() => void (folder = mkdtempSync(join(tmpdir(), 'sidelane-schedule-'))));
afterAll(() => rmSync(folder, { recursive: true }));

class FakeWorld {
  readonly random: SeededRandom;
  readonly faults: string[] = [];
  readonly pods: object[] = [];
  readonly folder = folder;
  readonly touched: unknown[] = [];
  readonly removed: unknown[] = [];
  defaults = {};
  private queries = 0;

  constructor(
    readonly seed: string,
    private readonly late: number,
  ) {
    this.random = new SeededRandom(seed);
  }

  get alive(): object[] {
    return this.pods.filter((pod) => (pod as { alive: boolean }).alive);
  }

  /** A fake collection. Before each `find` that returns a document, `this.late` calls return nothing. */
  get jobs(): object {
    const found = (): boolean => ++this.queries % (this.late + 1) === 0;
    const doc = { _id: { toHexString: () => 'id' }, payload: { n: 'a' }, lease_token: 'a', inflight: [] };
    return {
      find: () => ({ toArray: () => Promise.resolve(found() ? [doc] : []) }),
      findOne: () => Promise.resolve(null),
      countDocuments: () => Promise.resolve(0),
    };
  }

  get connection(): object {
    return { collection: () => this.jobs };
  }

  start({ crash, version = 1 }: PodOverrides & { version?: number } = {}): Promise<object> {
    const lost: string[] = [];
    const end = { at: 0, code: null, signal: 'SIGKILL' };
    const pod = {
      name: `p${this.pods.length + 1}`,
      pid: '1',
      output: '',
      settings: { version },
      crash,
      alive: !crash,
      ...(crash && { end }),
      proxy: { lost, become: noop, loseReplies: ({ name }: { name: string }) => void lost.push(name) },
      ended: Promise.resolve(end),
      ready: () => Promise.resolve(true),
      call: () => Promise.resolve(),
      freeze: noop,
      resume: noop,
      send: noop,
      kill: () => void (pod.alive = false),
      terminate: () => void (pod.alive = false),
    };
    this.pods.push(pod);
    if (version === 2) logRunningJobs(pod.name);
    return Promise.resolve(pod);
  }

  async boot(count: number, overrides: PodOverrides = {}): Promise<object[]> {
    return Promise.all(Array.from({ length: count }, () => this.start(overrides)));
  }

  wait(from: number, to = from): Promise<number> {
    return Promise.resolve(this.random.int(from, to));
  }

  waitForCommits(): Promise<void> {
    return Promise.resolve();
  }

  fault(text: string): void {
    this.faults.push(text);
  }

  addViolation = noop; // violations are meaningless without real pods
}

function noop(): void {}

/**
 * Writes a start event to the pod's event log for each target that only application version 2 has. The start time is in
 * the future, so a scenario always sees these jobs as running with plenty of time left.
 */
function logRunningJobs(pod: string): void {
  const at = monotonicMs() + 3_600_000;
  const lines = NEW_TARGETS.map(
    (target, run) => `${JSON.stringify({ what: 'start', at, pod, n: target, target, run })}\n`,
  );
  appendFileSync(join(folder, `${pod}.ledger`), lines.join(''));
}

async function recordFaults(name: string, seed: string, late = 0): Promise<string[]> {
  const scenario = SCENARIOS.find((each) => each.name === name)!;
  const world = new FakeWorld(`${name} ${seed}`, late);
  await scenario.prepare?.(world as unknown as World);
  await world.boot(scenario.pods ?? 2);
  await scenario.run(world as unknown as World, 1);
  return world.faults;
}

describe('the sequence of faults', () => {
  it.each(NAMES)('of %s depends only on the seed', async (name) => {
    const [one, same, late] = [
      await recordFaults(name, '1'),
      await recordFaults(name, '1'),
      await recordFaults(name, '1', 2),
    ];
    expect(one.length).toBeGreaterThan(0);
    expect(same).toEqual(one);
    expect(late).toEqual(one);
  });

  it.each(NAMES)('of %s differs between seeds', async (name) => {
    const seeds = await Promise.all(['1', '2', '3'].map((seed) => recordFaults(name, seed)));
    expect(new Set(seeds.map((faults) => faults.join())).size).toBeGreaterThan(1);
  });

  it('of kafka_trouble depends only on the seed and includes every kind of fault', () => {
    const plan = (seed: string): string[] => planKafkaFaults(new SeededRandom(seed), 1).map(describeKafkaFault);
    expect(plan('1')).toEqual(plan('1'));
    expect(plan('2')).not.toEqual(plan('1'));
    for (const seed of ['1', '2', '3']) {
      const kinds = new Set(planKafkaFaults(new SeededRandom(seed), 1).map(({ kind }) => kind));
      expect([...kinds].sort()).toEqual([...KAFKA_FAULT_KINDS].sort());
    }
  });
});
