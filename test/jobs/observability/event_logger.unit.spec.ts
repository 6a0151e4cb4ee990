import { describe, expect, it } from '@jest/globals';
import type { JobsEvent, RowRef } from '../../../src/jobs/jobs.events.js';
import { toLogLines } from '../../../src/jobs/observability/event_logger.js';
import { logText } from '../../../src/jobs/policy/logged_error_text.js';

const JOB: RowRef = { id: 'a1', target: 'kafka:orders', code: 'order_updated', dedupe_key: 'order:7:3', attempts: 2 };

const singleLine = (event: JobsEvent) => {
  const lines = toLogLines(event);
  expect(lines).toHaveLength(1);
  return lines[0]!;
};

it('logs the default time zone and how to change it', () => {
  const { level, line } = singleLine({ type: 'zone_assumed', timezone: '+07:00', codes: ['daily'] });
  expect(level).toBe('log');
  expect(line).toEqual({
    msg: 'schedules without a time zone are read in +07:00: SchedulesModule.forRoot({ timezone }) sets another',
    schedules: ['daily'],
  });
});

describe('the log line of a run', () => {
  it('has exactly the documented fields, in order', () => {
    const { level, line } = singleLine({ type: 'run_ended', row: JOB, result: 'answered', ms: 12.6 });
    expect(level).toBe('log');
    expect(JSON.stringify(line)).toBe(
      '{"msg":"job run","code":"order_updated","target":"kafka:orders","dedupe_key":"order:7:3","attempts":2,"duration_ms":13,"result":"answered"}',
    );
  });

  it.each(['answered', 'rejected', 'dropped'])(
    'is a warning with the error message and stack trace for the result %s',
    (result) => {
      const error = new TypeError('no such field', { cause: new Error('mongodb://me:hunter2@db') });
      const { level, line } = singleLine({ type: 'run_ended', row: JOB, result, ms: 1, error });
      expect(level).toBe('warn');
      expect(line).toMatchObject({ msg: 'job run', error: 'no such field; caused by: mongodb://***@db' });
      expect(line['stack']).toMatch(/^at .*event_logger\.unit\.spec/);
    },
  );

  it.each(['unreachable', 'unknown', 'timed_out'])('is a warning without a stack trace for the result %s', (result) => {
    const { level, line } = singleLine({ type: 'run_ended', row: JOB, result, ms: 1, error: new Error('no answer') });
    expect([level, line['error']]).toEqual(['warn', 'no answer']);
    expect(line).not.toHaveProperty('stack');
  });

  it('stays on one line if the code or dedupe key contains line breaks', () => {
    const row = { ...JOB, code: 'two\nlines"}', dedupe_key: 'a\r\u2028b' };
    const text = JSON.stringify(singleLine({ type: 'run_ended', row, result: 'success', ms: 1 }).line);
    expect(text).not.toMatch(/[\n\r]/);
    expect(JSON.parse(text)).toMatchObject({ code: row.code, dedupe_key: row.dedupe_key });
  });

  it('ignores extra fields on the event', () => {
    const event = {
      type: 'run_ended',
      row: { ...JOB, payload: 'secret' },
      result: 'success',
      ms: 1,
      payload: 'secret',
    };
    expect(JSON.stringify(toLogLines(event as JobsEvent))).not.toContain('secret');
  });
});

describe('other log lines', () => {
  it('logs a dead job at error level', () => {
    const { level, line } = singleLine({ type: 'dead', row: JOB, reason: 'said no' });
    expect(level).toBe('error');
    expect(line).toEqual({
      msg: 'job dead alert',
      code: JOB.code,
      target: JOB.target,
      dedupe_key: JOB.dedupe_key,
      attempts: 2,
      reason: 'said no',
    });
  });

  it.each(['skipped', 'retried'] as const)('logs one line per %s job, with its id and the actor', (type) => {
    const lines = toLogLines({ type, rows: [JOB, { ...JOB, id: 'b2' }], actor: 'ada' });
    expect(lines.map(({ line }) => line)).toMatchObject([
      { id: 'a1', actor: 'ada', dedupe_key: JOB.dedupe_key },
      { id: 'b2', actor: 'ada' },
    ]);
  });

  it('logs a cancelled job with its id, and the actor if known', () => {
    expect(singleLine({ type: 'cancelled', row: JOB, actor: 'ada' }).line).toMatchObject({ id: 'a1', actor: 'ada' });
    expect(singleLine({ type: 'cancelled', row: JOB }).line).not.toHaveProperty('actor');
    expect(singleLine({ type: 'cancel_requested', id: 'a1', actor: 'ada' }).line).toMatchObject({
      id: 'a1',
      actor: 'ada',
    });
  });

  it('logs partitions as ranges', () => {
    const partitions = [7, 0, 2, 1, 9, 10];
    expect(singleLine({ type: 'partitions_taken', partitions }).line['partitions']).toBe('0-2,7,9-10');
  });

  it('logs a setup warning with the problem, its effect and the fix', () => {
    const { level, line } = singleLine({
      type: 'setup_warned',
      code: 'redis_evicts',
      off: 'A',
      causes: 'B',
      cure: 'C',
    });
    expect([level, line]).toEqual(['warn', { msg: 'A: B. C', code: 'redis_evicts' }]);
  });

  it('logs a health problem at error level and its end at log level', () => {
    const problem = { type: 'health_changed', problem: 'no_owner', detail: 'partitions 3' } as const;
    expect(singleLine({ ...problem, state: 'began' })).toMatchObject({
      level: 'error',
      line: { msg: 'health problem', problem: 'no_owner', detail: 'partitions 3' },
    });
    expect(singleLine({ ...problem, state: 'ended' }).level).toBe('log');
  });

  it.each<[string, JobsEvent]>([
    ['dead', { type: 'dead', row: JOB, reason: 'redis://me:hunter2@cache/0 refused' }],
    ['outcome_kept', { type: 'outcome_kept', target: 't', error: new Error('mongodb://me:hunter2@db/x is gone') }],
    ['round_failed', { type: 'round_failed', target: 't', partition: 1, error: new Error('mongodb://me:hunter2@db') }],
    ['loop_failed', { type: 'loop_failed', loop: 'heartbeat', error: new Error('mongodb://me:hunter2@db') }],
    ['on_end_failed', { type: 'on_end_failed', row: JOB, error: new Error('https://me:hunter2@host') }],
    ['target_paused', { type: 'target_paused', target: 't', by: 'engine', reason: 'kafka://me:hunter2@b1' }],
    ['redis_state', { type: 'redis_state', use: 'lossy', state: 'down', error: new Error('redis://:hunter2@c') }],
    [
      'schedule_broken',
      { type: 'schedule_broken', target: 'schedule:x', code: 'c', error: new Error('x://me:hunter2@host') },
    ],
  ])('%s masks passwords in URLs', (_, event) => {
    const text = JSON.stringify(toLogLines(event));
    expect(text).not.toContain('hunter2');
    expect(text).toContain('***@');
  });

  it.each<[string, JobsEvent]>([
    ['enqueued', { type: 'enqueued', rows: [{ target: 't', partition: 1, lane: 'fast' }] }],
    ['run_started', { type: 'run_started', target: 't', rows: 1 }],
    ['claimed', { type: 'claimed', rows: 1, conflicts: 0 }],
  ])('does not log the routine event %s', (_, event) => {
    expect(toLogLines(event)).toEqual([]);
  });
});

describe('a logged error message', () => {
  it.each([
    ['mongodb://user:pa55@h1:1,h2:2/db?x=1 timed out', 'mongodb://***@h1:1,h2:2/db?x=1 timed out'],
    ['redis://:pa55@cache', 'redis://***@cache'],
    ['a://u:p@ss/pa55@host and b://u:pa55@host', 'a://***@host and b://***@host'],
    ['http://host/path', 'http://host/path'],
    ['mail me@host', 'mail me@host'],
  ])('%s', (given, expected) => expect(logText(new Error(given))).toBe(expected));

  it('is truncated to 200 characters without splitting a surrogate pair', () => {
    expect(logText('x'.repeat(5_000))).toHaveLength(200);
    expect(logText(`${'x'.repeat(198)}😀😀`).isWellFormed()).toBe(true);
  });

  it('masks a password that spans the truncation point', () => {
    const text = logText(`${'x'.repeat(150)} mongodb://user:${'p'.repeat(300)}@host`);
    expect(text).not.toContain('pp');
  });

  it('handles values that are not errors', () => {
    expect(logText(undefined)).toBe('undefined');
    expect(
      logText({
        toString: () => {
          throw new Error('no');
        },
      }),
    ).toBe('an error that has no text');
  });
});
