/** Tests those failover helpers that can run without a MongoDB cluster. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { CRASH_POINTS } from '../../src/common/ports/crash_points.js';
import { compiledPathOf } from '../support/compile_for_child_processes.js';
import { Breakpoint, pauseIfArmed } from './harness/pause_at_crash_point.js';
import { findUnsentDeadJobs } from './harness/find_undelivered_dead_jobs.js';
import { kindOf, KINDS } from './harness/check_all_job_kinds_ran.js';
import type { RunResult, LogLine } from './harness/event_log.js';
import { SeededRandom } from './harness/seeded_random.js';
import { isHit } from './failover/plan_when_to_inject.js';
import { mixed } from './scenarios/mongo_failovers.scenario.js';

describe('a plan of 100 failovers at crash points', () => {
  const plan = (seed: string) =>
    mixed(10)(new SeededRandom(seed), 10).map(([fault, injection]) => ({ fault: fault.name, ...injection }));

  it('depends only on the seed', () => {
    expect(plan('1')).toEqual(plan('1'));
    expect(plan('2')).not.toEqual(plan('1'));
  });

  it.each(['1', '2', '3'])('covers all crash points, lanes, delivery modes and faults with seed %s', (seed) => {
    const steps = plan(seed);
    const kindsAt = (at: string) =>
      new Set(steps.filter(({ point }) => point === at).map(({ target }) => kindOf(target)));
    expect(steps).toHaveLength(100);
    expect(new Set(steps.map(({ point }) => point))).toEqual(new Set(CRASH_POINTS));
    expect(new Set(steps.map(({ fault }) => fault))).toEqual(new Set(['step-down', 'primary kill', 'rollback']));
    expect(kindsAt('before_commit')).toEqual(new Set(KINDS));
    expect(kindsAt('after_claim')).toEqual(new Set(['long, at most once', 'long, at least once']));
  });
});

it.each([
  ['after_outcome', ['fast:batch'], true],
  ['after_outcome', [], false],
  ['before_mark', [], true],
  ['before_send', ['schedule:tick'], false],
] as const)('a pause at %s after runs of %j counts for fast:batch: %s', (point, started, expected) => {
  expect(isHit({ point, target: 'fast:batch' }, started)).toBe(expected);
});

describe('a breakpoint', () => {
  let folder: string;
  beforeEach(() => void (folder = mkdtempSync(join(tmpdir(), 'sidelane-breakpoint-'))));
  afterEach(() => rmSync(folder, { recursive: true }));

  it('ignores other points', async () => {
    const breakpoint = new Breakpoint(folder, 'after_mark');
    breakpoint.arm();
    pauseIfArmed(folder, 'before_mark');
    expect(await breakpoint.reached(20)).toBe(false);
  });

  it('pauses only the first process, until it is released', async () => {
    const breakpoint = new Breakpoint(folder, 'after_mark');
    breakpoint.arm();
    const script = `import(process.argv[1]).then(({ pauseIfArmed }) => pauseIfArmed(process.argv[2], 'after_mark'))`;
    const start = () =>
      spawn(process.execPath, ['-e', script, compiledPathOf('test/faults/harness/pause_at_crash_point.ts'), folder]);
    const first = once(start(), 'exit');
    expect(await breakpoint.reached(20_000)).toBe(true);
    expect(await once(start(), 'exit')).toEqual([0, null]);
    expect(await Promise.race([first, sleep(100, 'paused')])).toBe('paused');
    breakpoint.release();
    expect(await first).toEqual([0, null]);
  });
});

it('counts a DEAD job as unsent unless a run may have reached its target', () => {
  const run = (n: string, result?: RunResult) =>
    (result ? ['start', 'end'] : ['start']).map((what) => ({ what, n, pod: n, run: 1, at: 0, result }) as LogLine);
  const lines = [...run('failed', 'failed'), ...run('interrupted'), ...run('unreachable', 'unreachable')];
  const dead = ['failed', 'interrupted', 'unreachable', 'unstarted'].map((n) => ({ n, status: 'DEAD' }));
  expect(findUnsentDeadJobs([...dead, { n: 'waiting', status: 'PENDING' }], lines)).toEqual([
    'unreachable',
    'unstarted',
  ]);
});
