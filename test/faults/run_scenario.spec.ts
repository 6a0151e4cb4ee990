/**
 * Tests the steps that all scenarios share: draining the queue, checking partition owners and pod exits, and reporting
 * violations.
 */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  DrainWatch,
  findUnownedPartitions,
  newSlotRan,
  STALL_MS,
  type DrainSample,
  type DrainState,
} from './harness/drain_queue.js';
import { classifyExit, type EndedPod } from './harness/collect_scenario_run_data.js';
import { FAST_KINDS, missingKinds } from './harness/check_all_job_kinds_ran.js';
import { EventLog, eventLogBytes, readEventLogs, readSlots, type LogEvent, type LogLine } from './harness/event_log.js';
import { runRoundStep, runRound, checkMinimumActivity } from './harness/run_scenario.js';

describe('draining the queue', () => {
  const MINUTE = 60_000;
  const sample = (change: Partial<DrainSample>): DrainSample => ({
    at: 0,
    waiting: 0,
    bytes: 100,
    onlyDelayedSuspects: false,
    expired: [],
    slotRan: true,
    ...change,
  });
  /** Passes one sample per simulated 500 ms to a `DrainWatch`, until the queue is drained or stuck. */
  function watch(
    sampleAt: (at: number) => Partial<DrainSample>,
    limit = MINUTE,
  ): { state: DrainState; at: number; of: DrainWatch } {
    const drain = new DrainWatch(0, limit);
    for (let at = 0; ; at += 500) {
      const state = drain.sample(sample({ at, ...sampleAt(at) }));
      if (state.is !== 'going') return { state, at, of: drain };
    }
  }

  it('finishes when no job is waiting and a new schedule slot has run', () => {
    const { state, at, of } = watch((now) => ({ waiting: Math.max(0, 3 - now / 500), slotRan: now >= 3_000 }));
    expect(state).toEqual({ is: 'over' });
    expect([at, of.drainedMs]).toEqual([3_000, 1_500]);
  });

  it('is stuck after three lease periods without progress', () => {
    const { state, at, of } = watch((now) => ({ waiting: now < 1_000 ? 2 : 1 }));
    expect(state).toEqual({ is: 'stuck', why: '1 jobs are still waiting' });
    expect(at).toBe(1_000 + STALL_MS + 500);
    expect(of.stallMs).toBe(STALL_MS + 500);
  });

  it('continues while the event logs grow, up to the timeout', () => {
    const { state, at } = watch((now) => ({ waiting: 1, bytes: now }), 2 * STALL_MS);
    expect(state).toEqual({ is: 'stuck', why: '1 jobs are still waiting' });
    expect(at).toBe(2 * STALL_MS + 500);
  });

  it('waits for delayed suspected poison jobs, up to the timeout', () => {
    const { state, at, of } = watch((now) => ({ waiting: now < 12_000 ? 1 : 0, onlyDelayedSuspects: now < 12_000 }));
    expect([state, at, of.stallMs]).toEqual([{ is: 'over' }, 12_000, 0]);
    expect(watch(() => ({ waiting: 1, onlyDelayedSuspects: true })).at).toBe(MINUTE + 500);
  });

  it('is stuck if no schedule slot runs', () => {
    const { state, at } = watch(() => ({ slotRan: false }));
    expect(state).toEqual({ is: 'stuck', why: 'the tick schedule did not run' });
    expect(at).toBe(STALL_MS + 500);
  });

  it('is stuck if an expired claim is not reclaimed, even while other jobs make progress', () => {
    const { state, at } = watch((now) => ({ waiting: 1, bytes: now, expired: now >= 1_000 ? ['a'] : [] }));
    expect(state).toEqual({ is: 'stuck', why: 'expired claims were not reclaimed: a' });
    expect(at).toBe(1_000 + STALL_MS + 500);
  });

  it('waits for expired claims of scheduled runs, with a separate timeout for each', () => {
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    const { state, at } = watch((now) => ({ bytes: now, expired: names.slice(now / 3_000).slice(0, 1) }));
    expect(state).toEqual({ is: 'over' });
    expect(at).toBe(18_000);
  });
});

describe('event logs', () => {
  let folder: string;
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'sidelane-ledgers-'))));
  afterEach(() => rmSync(folder, { recursive: true }));

  const start = (n: string, run: number, slot?: string): LogEvent => ({
    what: 'start' as const,
    n,
    run,
    id: n,
    key: undefined,
    version: 0,
    attempt: 1,
    target: slot ? 'schedule:tick' : 'fast:batch',
    ...(slot && { slot }),
  });
  const end = (n: string, run: number): LogEvent => ({ what: 'end', n, run, result: 'ok' });

  it('exclude scheduled runs from the size that measures progress', () => {
    const eventLog = new EventLog(folder, 'p1');
    eventLog.write(start('a', 1));
    const before = eventLogBytes(folder);
    eventLog.write(start('tick@1', 2, '1'));
    eventLog.write(end('tick@1', 2));
    expect(eventLogBytes(folder)).toBe(before);
    eventLog.write(end('a', 1));
    expect(eventLogBytes(folder)).toBeGreaterThan(before);
    const names = (lines: readonly LogLine[]): unknown[] => lines.map((line) => [line.what, 'n' in line && line.n]);
    expect(names(readSlots(folder))).toEqual([
      ['start', 'tick@1'],
      ['end', 'tick@1'],
    ]);
    expect(names(readEventLogs(folder))).toEqual([
      ['start', 'a'],
      ['start', 'tick@1'],
      ['end', 'tick@1'],
      ['end', 'a'],
    ]);
  });

  it.each([
    ['a slot that started and ended afterwards', [5, 6], 'tick', true],
    ['a slot that started earlier', [3, 6], 'tick', false],
    ['a slot that has not ended', [5], 'tick', false],
    ['a slot of another schedule', [5, 6], 'often', false],
  ])('show whether a new slot ran after the faults were removed: %s', (_, times, code, expected) => {
    const events = [start(`${code}@1`, 1, '1'), end(`${code}@1`, 1)];
    const lines = times.map(
      (at, index) => ({ ...events[index]!, target: `schedule:${code}`, at, pod: 'p1' }) as LogLine,
    );
    expect(newSlotRan(lines, 4)).toBe(expected);
  });

  it('do not count the retry of an old slot as a new slot', () => {
    const lines = [
      { ...start('tick@1', 1, '1'), at: 3, pod: 'p1' },
      { ...start('tick@1', 1, '1'), at: 5, pod: 'p2' },
      { ...end('tick@1', 1), at: 6, pod: 'p2' },
    ] as LogLine[];
    expect(newSlotRan(lines, 4)).toBe(false);
  });
});

describe('waiting for partition owners', () => {
  const ownedBy = (...owners: (string | null)[]) => owners.map((owner, partition) => ({ partition, owner }));

  it('continues until live pods own all partitions', async () => {
    const reads = [ownedBy(null, 'h:1:a'), ownedBy('h:2:a', 'h:1:a')];
    let read = 0;
    const wait = { read: () => Promise.resolve(reads[read++]!), pids: () => ['1', '2'], forMs: 5_000 };
    expect(await findUnownedPartitions(wait)).toEqual([]);
    expect(read).toBe(2);
  });

  it('returns the partitions without a live owner after the timeout', async () => {
    const wait = { read: () => Promise.resolve(ownedBy(null, 'h:1:a', 'h:9:a')), pids: () => ['1'], forMs: 0 };
    expect(await findUnownedPartitions(wait)).toEqual([
      { partition: 0, owner: null },
      { partition: 2, owner: 'h:9:a' },
    ]);
  });
});

describe('classifying a pod exit', () => {
  const killed = { at: 5, code: null, signal: 'SIGKILL' } as const;
  const failed = { at: 5, code: 1, signal: null };
  const cleanExit = { at: 5, code: 0, signal: null };
  const pod = (change: Partial<EndedPod>): EndedPod => ({
    name: 'p1',
    end: cleanExit,
    expectsKill: false,
    stopping: false,
    isUp: true,
    output: '',
    ...change,
  });
  const armed = { crash: {}, expectsKill: true };
  const poisoned: LogLine = { what: 'poisoned', n: 'a', at: 4, pod: 'p1' };

  it.each([
    ['the pod is still running', pod({ end: undefined }), []],
    ['clean exit after SIGTERM', pod({ stopping: true }), []],
    ['error exit after SIGTERM during startup', pod({ stopping: true, isUp: false, end: failed }), []],
    ['killed by the test', pod({ expectsKill: true, end: killed }), []],
    ['killed at its crash point', pod({ ...armed, end: killed }), []],
    ['killed at its crash point during shutdown', pod({ ...armed, stopping: true, end: killed }), []],
    ['killed by a poison job', pod({ end: killed }), [poisoned]],
  ])('expected: %s', (_, ended, lines) => {
    expect(classifyExit(ended, lines).unexpectedExit).toBeUndefined();
  });

  it.each([
    ['exit without SIGTERM', pod({}), []],
    ['killed by another process', pod({ end: killed }), []],
    ['error exit after SIGTERM', pod({ stopping: true, end: failed }), []],
    ['error exit before the test killed the pod', pod({ expectsKill: true, end: failed }), []],
    ['startup failure instead of reaching the crash point', pod({ ...armed, end: failed, isUp: false }), []],
    ['clean exit instead of reaching the crash point', pod({ ...armed, stopping: true }), []],
    ['error exit instead of a kill by the poison job', pod({ end: failed }), [poisoned]],
    ['killed while the poison job ran on another pod', pod({ end: killed }), [{ ...poisoned, pod: 'p2' }]],
  ])('unexpected: %s', (_, ended, lines) => {
    expect(classifyExit(ended, lines).unexpectedExit).toMatch(/^code (0|1|null), signal/);
  });

  it('records the exit time', () => {
    expect(classifyExit(pod({}), []).endedAt).toBe(5);
    expect(classifyExit(pod({ end: undefined }), []).endedAt).toBe(Infinity);
  });
});

describe('a round', () => {
  it('records a violation if a step throws', async () => {
    const recorded: string[] = [];
    const world = { addViolation: (invariant: string, text: string) => void recorded.push(`${invariant} ${text}`) };
    expect(await runRoundStep(world, 'died', 'boot', () => Promise.resolve())).toBe(true);
    expect(recorded).toEqual([]);
    expect(await runRoundStep(world, 'died', 'boot', () => Promise.reject(new Error('no')))).toBe(false);
    expect(recorded).toEqual([expect.stringMatching(/^died boot: Error: no\n/)]);
  });

  it('fails and saves the output of the pods if they do not start', async () => {
    let folder = '';
    const report = await runRound(
      {
        name: 'no_boot',
        about: 'pods with an invalid cron expression',
        pods: 1,
        prepare: (world) => void (world.defaults = { schedules: [{ code: 'bad', cron: 'never', timezone: 'UTC' }] }),
        run: () => Promise.reject(new Error('must not be run')),
        release: (world) => Promise.resolve(void (folder = world.folder)),
      },
      '1',
    );
    try {
      expect(report.violations.slice(0, 2)).toEqual([
        { invariant: 'died', text: expect.stringMatching(/^boot: Error: p1 did not start/) },
        { invariant: 'died', text: expect.stringMatching(/^heal: Error: p2 did not start/) },
      ]);
      expect(readFileSync(join(folder, 'p2.log'), 'utf8')).toContain('never');
    } finally {
      rmSync(folder, { recursive: true });
    }
  }, 120_000);

  it('fails if the scenario throws, but still drains the queue and checks the invariants', async () => {
    let folder = '';
    const report = await runRound(
      {
        name: 'throws',
        about: 'a scenario that ends early',
        pods: 1,
        run: () => Promise.reject(new Error('ended early')),
        release: (world) => Promise.resolve(void (folder = world.folder)),
      },
      '1',
    );
    try {
      expect(report.violations.map(({ invariant }) => invariant)).toContain('scenario');
      expect(report.violations[0]!.text).toMatch(/^run: Error: ended early/);
      expect(report.violations.map(({ invariant }) => invariant)).not.toContain('drain');
      expect(report.drained_ms).toBeGreaterThan(0);
    } finally {
      rmSync(folder, { recursive: true });
    }
  }, 120_000);

  const ran = (...targets: string[]): LogLine[] =>
    targets.map((target) => ({ what: 'start', at: 0, pod: 'p1', n: target, target }) as unknown as LogLine);
  const all = ['fast:at_most_once', 'fast:batch', 'long:at_most_once', 'long:exclusive'];

  it.each([
    ['fast:at_most_once', 'fast, at most once'],
    ['fast:batch', 'fast, at least once'],
    ['long:at_most_once', 'long, at most once'],
    ['long:exclusive', 'long, at least once'],
  ])('reports missing coverage if no job of %s ran', (left, kind) => {
    const others = all.filter((target) => target !== left);
    const found = missingKinds(ran(...others, 'schedule:tick', 'lossy:seen', 'kafka:once', 'kafka:again'));
    expect(found.map(({ text }) => text)).toEqual([`no job of this kind ran: ${kind}`]);
  });

  it('requires each lane in each delivery mode, unless the scenario lists fewer', () => {
    expect(missingKinds(ran(...all))).toEqual([]);
    expect(missingKinds(ran('fast:at_most_once', 'fast:at_least_once'), FAST_KINDS)).toEqual([]);
    expect(missingKinds(ran('long:exclusive', 'fast:at_least_once'), FAST_KINDS)).toHaveLength(1);
  });

  it.each([
    [21, 11, []],
    [20, 11, ['only 20 jobs were enqueued']],
    [21, 10, ['only 10 database samples in 10 s: closed']],
  ])('checks whether %s jobs and %s samples in 10 s are enough', (jobs, sampleCount, expected) => {
    const found = checkMinimumActivity(jobs, { sampleCount, failure: 'closed' }, 10);
    expect(found.map(({ text }) => text)).toEqual(expected);
  });
});
