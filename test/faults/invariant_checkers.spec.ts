/** Tests the invariant checks with synthetic event logs: each kind of violation is detected, and valid logs pass. */
import { describe, expect, it } from '@jest/globals';
import {
  checkInvariants,
  type Evidence,
  type RemainingJob,
  type ScheduleHistory,
  type SlotJob,
} from './harness/check_all_invariants.js';
import type { LogLine, RunStart } from './harness/event_log.js';
import { findRetriedLossyJobs, findUnreportedDrops } from './harness/lossy_job_invariants.js';
import { quantile, startLatencies } from './harness/job_latency.js';

let now = 0;
const start = (n: string, change: Partial<RunStart> & { pod?: string } = {}): LogLine => ({
  what: 'start',
  at: ++now,
  pod: 'p1',
  n,
  id: n,
  target: 'fast:at_least_once',
  key: undefined,
  version: 0,
  run: now,
  attempt: 1,
  partition: 0,
  leaseToken: 'a',
  leaseLeftMs: 1_000,
  ...change,
});
const end = (line: LogLine, result: 'ok' | 'failed' | 'unreachable' = 'ok'): LogLine => {
  const { pod, n, run } = line as LogLine & RunStart;
  return { what: 'end', at: ++now, pod, n, run, result };
};
const produced = (n: string, target = 'fast:at_least_once', behaviour = 'ok') => ({ n, target, behaviour });
const dead = (n: string, target: string): RemainingJob => ({
  id: n,
  n,
  target,
  status: 'DEAD',
  attempts: 0,
  crashes: 0,
});
const admin = (action: 'retry' | 'skip' | 'cancel', n: string) => ({ action: `job.${action}`, n, id: n });

const dropped = (reason: string): LogLine => ({
  what: 'dropped',
  at: ++now,
  pod: 'p1',
  target: 'lossy:seen',
  count: 1,
  reason,
});
const violatedInvariants = (evidence: Partial<Evidence>): string[] =>
  checkInvariants({
    lines: [],
    produced: [],
    left: [],
    onEndCalls: [],
    audit: [],
    unreleased: 0,
    pods: [],
    expectDead: () => false,
    healthyPods: false,
    removed: [],
    leaseTokens: [],
    schedules: [],
    slot_jobs: [],
    ...evidence,
  }).map(({ invariant }) => invariant);

describe('the invariant checks', () => {
  it('accepts jobs that succeeded, are DEAD for a valid reason, or were removed by an admin', () => {
    const run = start('a');
    const evidence = {
      lines: [run, end(run)],
      produced: [produced('a'), produced('b', 'long:at_most_once'), produced('c')],
      left: [dead('b', 'long:at_most_once')],
      audit: [admin('skip', 'c')],
    };
    expect(violatedInvariants(evidence)).toEqual([]);
  });

  it('reports a job that disappeared without a successful run', () => {
    const run = start('a');
    expect(violatedInvariants({ produced: [produced('a')], lines: [run, end(run, 'failed')] })).toEqual(['lost']);
  });

  it('reports a run, a stored job and an after-commit hook without a commit', () => {
    const lines: LogLine[] = [start('a'), { what: 'hook', at: ++now, pod: 'p1', jobs: ['c'] }];
    expect(violatedInvariants({ lines, left: [dead('b', 'fast:at_most_once')] })).toEqual([
      'phantom',
      'phantom',
      'phantom',
      'on_end',
    ]);
  });

  it.each([
    ['a success', 'ok' as const, ['doubled']],
    ['an unknown outcome', undefined, ['doubled']],
    ['a definite failure', 'failed' as const, []],
    ['an unreachable target', 'unreachable' as const, []],
  ])('at most once: checks a second run after %s', (_, result, expected) => {
    const target = 'fast:at_most_once';
    const first = start('a', { target });
    const rest = result ? [end(first, result)] : [];
    const second = start('a', { target });
    const lines = [first, ...rest, second, end(second)];
    expect(violatedInvariants({ produced: [produced('a', target)], lines })).toEqual(expected);
  });

  it.each([
    [2, []],
    [1, ['doubled']],
  ])('at most once: allows one extra run per admin retry (%s retries)', (times, expected) => {
    const target = 'long:at_most_once';
    const runs = Array.from({ length: 3 }, () => start('a', { target, partition: undefined }));
    const lines = runs.flatMap((run) => [run, end(run)]);
    const audit = Array.from({ length: times }, () => admin('retry', 'a'));
    expect(violatedInvariants({ produced: [produced('a', target)], lines, audit })).toEqual(expected);
  });

  it('reports a job that starts after an admin removed it, but not before', () => {
    const run = start('a');
    const evidence = { produced: [produced('a')], lines: [run, end(run)], audit: [admin('cancel', 'a')] };
    expect(violatedInvariants({ ...evidence, removed: [{ n: 'a', at: run.at - 0.5 }] })).toEqual(['phantom']);
    expect(violatedInvariants({ ...evidence, removed: [{ n: 'a', at: run.at + 0.5 }] })).toEqual([]);
  });

  it('reports an after-commit hook that ran twice', () => {
    const run = start('a');
    const hook = (): LogLine => ({ what: 'hook', at: ++now, pod: 'p1', jobs: ['a'] });
    const evidence = { produced: [produced('a')], lines: [hook(), run, end(run)] };
    expect(violatedInvariants(evidence)).toEqual([]);
    expect(violatedInvariants({ ...evidence, lines: [...evidence.lines, hook()] })).toEqual(['phantom']);
  });

  it('reports a job that first starts after a higher version of its key', () => {
    const jobs = [start('b', { key: 'k', version: 2 }), start('a', { key: 'k', version: 1 })];
    const lines = [...jobs, ...jobs.map((job) => end(job))].sort((x, y) => x.at - y.at);
    expect(violatedInvariants({ produced: [produced('a'), produced('b')], lines })).toEqual(['order']);
  });

  describe('when version 1 of a key runs again after version 2', () => {
    const key = { key: 'k', leaseToken: 'a' };
    const [v1, v2] = [
      { ...key, version: 1 },
      { ...key, version: 2 },
    ];
    const jobs = (target: string) => [produced('a', target), produced('b', target)];
    /**
     * Builds a log of two jobs. Job `b` starts during or after the run of job `a`. Another pod then runs both again.
     */
    const buildLog = (change: {
      target?: string;
      result?: 'ok' | 'failed' | 'unreachable';
      concurrent?: boolean;
      second?: Partial<RunStart> & { pod?: string };
    }): LogLine[] => {
      const { target = 'fast:at_least_once', result, concurrent = false, second = {} } = change;
      const a = start('a', { ...v1, target });
      const ended = result && !concurrent ? [end(a, result)] : [];
      const b = start('b', { ...v2, target, ...second });
      const late = result && concurrent ? [end(a, result)] : [];
      const again = start('a', { ...v1, target, leaseToken: 'b', pod: 'p2' });
      const followed = start('b', { ...v2, target, leaseToken: 'b', pod: 'p2' });
      return [a, ...ended, b, ...late, again, end(again), followed, end(followed)];
    };

    it.each([
      ['after version 1 failed', { result: 'failed' as const }, ['order']],
      ['after version 1 could not be sent', { result: 'unreachable' as const }, ['order']],
      ['while version 1 has no outcome', {}, ['order']],
      ['before version 1 succeeds', { result: 'ok' as const, concurrent: true }, ['order']],
      ['on another pod after version 1 succeeded', { result: 'ok' as const, second: { pod: 'p3' } }, ['order']],
      [
        'under another lease after version 1 succeeded',
        { result: 'ok' as const, second: { leaseToken: 'c' } },
        ['order'],
      ],
      ['under the same marker after version 1 succeeded, before the pod dies', { result: 'ok' as const }, []],
    ])('checks version 2 starting %s', (_, change, expected) => {
      expect(violatedInvariants({ produced: jobs('fast:at_least_once'), lines: buildLog(change) })).toEqual(expected);
    });

    it.each([
      ['in the same batch', { concurrent: true, result: 'failed' as const }, []],
      ['after the batch in which version 1 failed', { result: 'failed' as const }, ['order']],
      ['after the batch in which version 1 succeeded', { result: 'ok' as const }, ['order']],
    ])('batches: checks version 2 starting %s', (_, change, expected) => {
      const target = 'fast:batch';
      expect(violatedInvariants({ produced: jobs(target), lines: buildLog({ target, ...change }) })).toEqual(expected);
    });

    it.each([
      ['in the batch in which version 1 fails', true, []],
      ['after the batch in which version 1 failed', false, ['order']],
    ])('at-most-once batches: checks version 2 starting %s', (_, together, expected) => {
      const target = 'fast:batch:at_most_once';
      const a = start('a', { ...v1, target });
      const failed = together ? [] : [end(a, 'failed')];
      const b = start('b', { ...v2, target });
      const late = together ? [end(a, 'failed')] : [];
      const again = start('a', { ...v1, target });
      const lines = [a, ...failed, b, ...late, end(b), again, end(again)];
      expect(violatedInvariants({ produced: jobs(target), lines })).toEqual(expected);
    });

    it('at most once: reports a batch that is sent again after a takeover', () => {
      const target = 'fast:batch:at_most_once';
      const runs = ['a', 'b'].flatMap((leaseToken) => [
        start('a', { ...v1, target, leaseToken }),
        start('b', { ...v2, target, leaseToken }),
      ]);
      const lines = [...runs, ...runs.slice(2).map((run) => end(run))];
      expect(violatedInvariants({ produced: jobs(target), lines })).toEqual(['doubled', 'doubled']);
    });

    it('allows the jobs of one in-flight marker to be resent repeatedly', () => {
      const lines: LogLine[] = [];
      for (const [pod, leaseToken] of ['a', 'b', 'c'].map((name) => [`p ${name}`, name])) {
        for (const [n, version] of ['a', 'b', 'c'].map((name, index) => [name, index + 1] as const)) {
          const run = start(n, { key: 'k', version, pod, leaseToken });
          lines.push(run, end(run));
        }
      }
      expect(violatedInvariants({ produced: ['a', 'b', 'c'].map((n) => produced(n)), lines })).toEqual([]);
    });

    it.each([
      [1, []],
      [0, ['order']],
    ])('allows one out-of-order run per admin retry (%s retries)', (times, expected) => {
      const audit = Array.from({ length: times }, () => admin('retry', 'a'));
      const lines = buildLog({ result: 'failed' });
      expect(violatedInvariants({ produced: jobs('fast:at_least_once'), lines, audit })).toEqual(expected);
    });

    it('checks the order normally again after an admin retry', () => {
      const lines: LogLine[] = [];
      for (const [n, version] of [
        ['a', 1],
        ['b', 2],
        ['a', 1],
        ['c', 3],
        ['a', 1],
      ] as const) {
        const run = start(n, { key: 'k', version });
        lines.push(run, end(run, n === 'a' && lines.length < 8 ? 'failed' : 'ok'));
      }
      const evidence = { produced: ['a', 'b', 'c'].map((n) => produced(n)), lines };
      expect(violatedInvariants({ ...evidence, audit: [admin('retry', 'a')] })).toEqual(['order']);
      expect(violatedInvariants({ ...evidence, audit: [admin('retry', 'a'), admin('retry', 'a')] })).toEqual([]);
    });

    it('checks only the first arrival of each Kafka record', () => {
      const target = 'kafka:again';
      const kafka = { target, key: 'k', partition: undefined, leaseToken: undefined };
      const runs = [1, 2, 1].map((version) => start(version === 1 ? 'a' : 'b', { ...kafka, version }));
      const lines = runs.flatMap((run) => [run, end(run)]);
      expect(violatedInvariants({ produced: jobs(target), lines })).toEqual([]);
      expect(violatedInvariants({ produced: jobs(target), lines: lines.slice(2) })).toEqual(['order']);
    });

    it('ignores an at-most-once record with an unknown outcome, which may arrive late', () => {
      const target = 'kafka:once';
      const kafka = { target, key: 'k', partition: undefined, leaseToken: undefined };
      const runs = [start('b', { ...kafka, version: 2 }), start('a', { ...kafka, version: 1 })];
      const lines = runs.flatMap((run) => [run, end(run)]);
      expect(violatedInvariants({ produced: jobs(target), lines, left: [dead('a', target)] })).toEqual([]);
    });
  });

  it.each([
    ['without a lease', [start('a', { leaseToken: 'none' })]],
    ['with too little lease time left', [start('a', { leaseLeftMs: -1 })]],
    ['under a lease that was replaced', [start('a'), start('b', { leaseToken: 'b' }), start('c')]],
  ])('reports a job that starts %s', (_, starts) => {
    const names = ['a', 'b', 'c'].slice(0, starts.length);
    const lines = [...starts, ...starts.map((line) => end(line))];
    expect(violatedInvariants({ produced: names.map((n) => produced(n)), lines })).toEqual(['owner']);
  });

  it.each([
    ['long:at_least_once', -1, ['owner']],
    ['schedule:tick', -1, ['owner']],
    ['long:at_least_once', 0, []],
    ['lossy:seen', -1, []],
  ])('long lane: checks a start of %s with %s ms left on the claim', (target, leaseLeftMs, expected) => {
    const run = start('a', { target, leaseLeftMs, partition: undefined, leaseToken: undefined });
    expect(violatedInvariants({ produced: [produced('a', target)], lines: [run, end(run)] })).toEqual(expected);
  });

  it.each([
    ['after a sample showed the next lease', 'a', -0.5, ['owner']],
    ['before a sample showed the next lease', 'a', 0.5, []],
    ['under the newest lease', 'b', -0.5, []],
    ['under a lease that was never sampled', 'c', -0.5, []],
  ])('checks a job that starts %s', (_, leaseToken, after, expected) => {
    const run = start('a', { leaseToken });
    const seen = (name: string, at: number, partition = 0) => ({ partition, leaseToken: name, at });
    const leaseTokens = [seen('a', 0), seen('x', 0, 1), seen('b', run.at + after), seen('y', 0, 1)];
    expect(violatedInvariants({ produced: [produced('a')], lines: [run, end(run)], leaseTokens })).toEqual(expected);
  });

  it.each([
    [1_500, ['exclusive']],
    [900, []],
  ])('checks overlapping runs of an exclusive code with %s ms left on the first claim', (leaseLeftMs, expected) => {
    const target = 'long:exclusive';
    const [a, b] = [
      start('a', { target, key: 'x', partition: undefined, leaseLeftMs }),
      start('b', { target, key: 'x', partition: undefined, leaseLeftMs }),
    ];
    expect(
      violatedInvariants({ produced: [produced('a', target), produced('b', target)], lines: [a, b, end(a), end(b)] }),
    ).toEqual(expected);
  });

  it.each([
    [1_500, ['exclusive']],
    [900, []],
  ])('checks overlapping runs of one job with %s ms left on the first claim', (leaseLeftMs, expected) => {
    const claimed = { target: 'long:at_least_once', partition: undefined, leaseLeftMs };
    const [a, b] = [start('a', claimed), start('a', claimed)];
    expect(violatedInvariants({ produced: [produced('a', claimed.target)], lines: [a, b, end(a), end(b)] })).toEqual(
      expected,
    );
  });

  it('reports duplicate scheduled jobs, duplicate chained jobs and a wrong number of on_end writes', () => {
    const slot = { target: 'schedule:tick', slot: '10:00', partition: undefined };
    const one = start('tick@10:00', { ...slot, id: '1' });
    const ended = end(one);
    const two = start('tick@10:00', { ...slot, id: '2' });
    expect(violatedInvariants({ lines: [one, ended, two, end(two)] })).toEqual(['slot']);
    const next = start('a+');
    expect(violatedInvariants({ produced: [produced('a+'), produced('a+')], lines: [next, end(next)] })).toEqual([
      'chain',
    ]);
    const target = 'fast:at_most_once';
    const evidence = { produced: [produced('a', target)], left: [dead('a', target)] };
    expect(violatedInvariants({ ...evidence, onEndCalls: ['a', 'a'] })).toEqual(['on_end']);
    expect(violatedInvariants({ ...evidence, onEndCalls: ['a'] })).toEqual([]);
    expect(violatedInvariants(evidence)).toEqual(['on_end']);
    expect(violatedInvariants({ ...evidence, produced: [produced('a', target, 'deadly_hook')] })).toEqual([]);
  });

  it('reports DEAD at-least-once jobs, unhandled errors, unexpected exits and unreleased partitions', () => {
    const target = 'fast:at_least_once';
    expect(violatedInvariants({ produced: [produced('a')], left: [dead('a', target)] })).toEqual(['dead']);
    expect(violatedInvariants({ lines: [{ what: 'trouble', at: 1, pod: 'p1', text: 'unhandled' }] })).toEqual([
      'trouble',
    ]);
    expect(violatedInvariants({ pods: [{ name: 'p1', endedAt: 1, unexpectedExit: 'code 1' }], unreleased: 1 })).toEqual(
      ['died', 'release'],
    );
  });

  it('reports a completed job whose next job is missing, or that is still stored', () => {
    const run = start('a');
    const next = start('a+');
    const first = produced('a', 'fast:at_least_once', 'complete');
    const checkBothModes = { produced: [first, produced('a+')], lines: [run, end(run), next, end(next)] };
    expect(violatedInvariants(checkBothModes)).toEqual([]);
    expect(violatedInvariants({ ...checkBothModes, produced: [first], lines: [run, end(run)] })).toEqual(['chain']);
    const stillPending = { ...dead('a', 'fast:at_least_once'), status: 'PENDING' };
    expect(violatedInvariants({ ...checkBothModes, left: [stillPending] })).toEqual(['chain']);
    // The reply to the commit of `ctx.complete` can be lost. The run then fails, but its follow-up job exists.
    const failed = start('a');
    const lines = [failed, end(failed, 'failed'), run, end(run), next, end(next)].sort((x, y) => x.at - y.at);
    expect(violatedInvariants({ ...checkBothModes, lines })).toEqual([]);
  });

  it.each([
    ['that was never DEAD', [], [], ['on_end']],
    ['that an admin retried', [admin('retry', 'a')], [], []],
    ['that an admin retried and that is DEAD again', [admin('retry', 'a')], [dead('a', 'x')], ['on_end']],
    ['that an admin skipped', [admin('skip', 'a')], [], []],
    ['that an admin cancelled', [admin('cancel', 'a')], [], ['on_end']],
  ])('checks a single on_end write for a job %s', (_, audit, left, expected) => {
    const target = 'long:at_least_once';
    const run = start('a', { target, partition: undefined });
    const jobs = { produced: [produced('a', target)], left: left.map((job) => ({ ...job, target })) };
    expect(violatedInvariants({ ...jobs, lines: [run, end(run)], audit, onEndCalls: ['a'] })).toEqual(expected);
  });

  it.each([
    ['the target is down', ['dead']],
    ['in flight when its partition was taken over', []],
  ])('at most once: checks a DEAD job with the error "%s"', (last_error, expected) => {
    const target = 'long:at_most_once';
    const left = [{ ...dead('a', target), last_error }];
    expect(violatedInvariants({ produced: [produced('a', target)], left })).toEqual(expected);
  });

  it.each([
    [1_000, ['release']],
    [6_000, []],
  ])('checks a run that a graceful shutdown interrupted after %s ms', (after, expected) => {
    const run = start('a', { target: 'long:at_least_once', partition: undefined });
    const stopped: LogLine = { what: 'stopped', at: run.at + after, pod: 'p1' };
    const [again, left] = [end(run), { ...dead('a', 'long:at_least_once'), status: 'PENDING' }];
    const evidence = { produced: [produced('a', 'long:at_least_once')], left: [left] };
    expect(violatedInvariants({ ...evidence, lines: [run, stopped] })).toEqual(expected);
    expect(violatedInvariants({ ...evidence, lines: [run, again, stopped] })).toEqual([]);
    expect(violatedInvariants({ ...evidence, lines: [run, { ...stopped, pod: 'p2' }] })).toEqual([]);
  });

  describe('without process or network faults', () => {
    const claimed = { target: 'long:at_least_once', partition: undefined, leaseLeftMs: 900 };
    const jobs = [produced('a', claimed.target)];
    const checkBothModes = (evidence: Partial<Evidence>): [string[], string[]] => [
      violatedInvariants({ produced: jobs, ...evidence, healthyPods: true }),
      violatedInvariants({ produced: jobs, ...evidence }),
    ];

    it('reports a job that runs again after a success, but not after a failure', () => {
      const one = start('a', claimed);
      const [good, failed] = [end(one), end(one, 'failed')];
      const two = start('a', claimed);
      expect(checkBothModes({ lines: [one, good, two, end(two)] })).toEqual([['healthy_pods'], []]);
      expect(checkBothModes({ lines: [one, failed, two, end(two)] })).toEqual([[], []]);
    });

    it('allows a repeated run only if ctx.complete exceeded the handler timeout', () => {
      const one = start('a', claimed);
      const completing = { produced: [{ ...jobs[0]!, behaviour: 'complete' }, produced('a+', claimed.target)] };
      const [next, two] = [start('a+', claimed), start('a', claimed)];
      const lines = (ms: number): LogLine[] => [one, { ...end(one), at: one.at + ms }, two, end(two), next, end(next)];
      expect(checkBothModes({ ...completing, lines: lines(2_000) })[0]).not.toContain('healthy_pods');
      expect(checkBothModes({ ...completing, lines: lines(0.5) })[0]).toContain('healthy_pods');
    });

    it('reports overlapping runs of one job regardless of the time left on the claim', () => {
      const [one, two] = [start('a', claimed), start('a', claimed)];
      expect(checkBothModes({ lines: [one, two, end(one), end(two)] })).toEqual([['exclusive', 'healthy_pods'], []]);
    });

    it('reports reclaimed jobs, failed business transactions and unexpected DEAD jobs', () => {
      const run = start('a', claimed);
      const good = [run, end(run)];
      const events: LogLine[] = [
        { what: 'reclaimed', at: ++now, pod: 'p1', jobs: 1 },
        { what: 'business', at: ++now, pod: 'p1', ms: 1, error: 'away' },
      ];
      expect(checkBothModes({ lines: [...good, ...events] })).toEqual([['healthy_pods', 'healthy_pods'], []]);
      expect(checkBothModes({ lines: [...good, { what: 'business', at: ++now, pod: 'p1', ms: 1 }] })).toEqual([[], []]);
      const target = 'long:at_most_once';
      const death = { produced: [produced('b', target)], left: [dead('b', target)] };
      expect(checkBothModes(death)).toEqual([['healthy_pods'], []]);
      expect(checkBothModes({ ...death, expectDead: () => true })).toEqual([[], []]);
    });
  });

  describe('for schedules', () => {
    const at = (seconds: number): string => new Date(seconds * 1_000).toISOString();
    const tick = (change: Partial<ScheduleHistory>): ScheduleHistory => {
      return { code: 'tick', slots: [at(2)], skipped: [], next_run_at: at(4), ...change };
    };
    const job = (status: string): SlotJob => ({ id: '1', code: 'tick', slot: at(2), status });
    const slot = { target: 'schedule:tick', slot: at(2), partition: undefined, leaseToken: undefined };
    const ran = (result: 'ok' | 'failed'): LogLine[] => {
      const run = start('tick@2', slot);
      return [run, end(run, result)];
    };

    const skipped = (of: string): LogLine => ({ what: 'skipped', at: ++now, pod: 'p1', code: 'tick', slot: of });

    it.each([
      ['ran', tick({}), { lines: ran('ok') }, []],
      ['is still pending', tick({}), { slot_jobs: [job('PENDING')] }, []],
      ['was skipped', tick({ skipped: [at(2)] }), {}, []],
      ['was skipped before another one', tick({ skipped: [at(4)] }), { lines: [skipped(at(2))] }, []],
      ['only failed', tick({}), { lines: ran('failed') }, ['slot']],
      ['disappeared', tick({ skipped: [at(1), at(4)] }), {}, ['slot']],
    ])('checks a slot that %s', (_, schedule, evidence, expected) => {
      expect(violatedInvariants({ ...evidence, schedules: [schedule] })).toEqual(expected);
    });

    it.each([
      ['DEAD', tick({}), () => false, ['slot']],
      ['DEAD as expected', tick({}), () => true, []],
      ['RUNNING after its schedule advanced', tick({ slots: [at(2), at(16)] }), () => false, ['slot']],
      ['RUNNING', tick({}), () => false, []],
    ])('checks a slot that is %s', (status, schedule, expectDead, expected) => {
      const slot_jobs = [
        job(status.split(' ')[0]!),
        ...schedule.slots.slice(1).map((next) => ({ ...job('PENDING'), slot: next })),
      ];
      expect(violatedInvariants({ schedules: [schedule], slot_jobs, expectDead })).toEqual(expected);
    });

    it('reports a schedule without a next slot', () => {
      const { next_run_at: _, ...ended } = tick({ slots: [] });
      expect(violatedInvariants({ schedules: [ended] })).toEqual(['slot']);
    });
  });

  it.each([
    ['disappeared silently', [], [], ['lossy']],
    ['waits in Redis', [], ['a'], []],
    ['was counted as dropped', [dropped('timeout')], [], []],
    ['is missing, while another one failed', [dropped('failed')], [], ['lossy']],
    ['ran', [start('a', { target: 'lossy:seen', partition: undefined })], [], []],
  ])('accounts for a lossy job that %s', (_, lines, waiting, expected) => {
    const jobs = [produced('a', 'lossy:seen')];
    expect(findUnreportedDrops(jobs, lines, waiting).map(({ invariant }) => invariant)).toEqual(expected);
    expect(violatedInvariants({ produced: jobs, lines })).toEqual([]);
  });

  it('reports a lossy job that runs twice', () => {
    const lossy = { target: 'lossy:seen', partition: undefined };
    const lines = [start('a', lossy), start('a', lossy)];
    expect(violatedInvariants({ produced: [produced('a', 'lossy:seen')], lines })).toEqual(['doubled']);
  });

  it('reports a retry after a failure only for lossy jobs', () => {
    const tried = (n: string, target: string): LogLine[] => {
      const first = start(n, { target, partition: undefined });
      return [first, end(first, 'failed'), start(n, { target, partition: undefined })];
    };
    const once = [start('c', { target: 'lossy:seen' }), start('d', { target: 'lossy:seen' })];
    const lines = [...tried('a', 'lossy:seen'), ...tried('b', 'long:at_least_once'), ...once];
    expect(findRetriedLossyJobs(lines)).toEqual([{ invariant: 'lossy', text: 'a ran 2 times: p1, p1' }]);
  });
});

describe('job latency', () => {
  it('is measured from the commit to the first start, and is infinite if the job never starts', () => {
    const hook: LogLine = { what: 'hook', at: 100, pod: 'p1', jobs: ['a', 'b', 'c'] };
    const lines = [hook, { ...start('a'), at: 130 }, { ...start('a'), at: 150 }, { ...start('b'), at: 90 }];
    const wanted = { from: 0, to: 200, counts: () => true };
    expect(startLatencies(lines, wanted)).toEqual([30, 0, Infinity]);
    expect(startLatencies(lines, { ...wanted, from: 101 })).toEqual([]);
    expect(startLatencies(lines, { ...wanted, counts: (n) => n === 'a' })).toEqual([30]);
  });

  it.each([
    [[], 0.5, 0],
    [[3, 1, 2], 0.5, 2],
    [[3, 1, 2], 1, 3],
  ])('for %j, the %s quantile is %s', (values, share, expected) => {
    expect(quantile(values, share)).toBe(expected);
  });
});
