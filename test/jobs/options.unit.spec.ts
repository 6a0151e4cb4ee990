/** Tests the defaults, validation and error messages of the module options. */
import { describe, expect, it } from '@jest/globals';
import { BootError } from '../../src/common/errors.js';
import { checkOptions } from '../../src/common/setup/validate_options.js';
import { resolveAdminOptions, type JobsAdminModuleOptions } from '../../src/admin/jobs_admin.options.js';
import { JOBS_DEFAULTS, resolveJobsOptions, type JobsModuleOptions } from '../../src/jobs/jobs.options.js';

/** Expects validation to reject the options in `raw`. Returns the error and the lines of its message. */
function errorsOf(raw: unknown): { lines: string[]; error: BootError } {
  try {
    resolveJobsOptions(raw as JobsModuleOptions, {});
  } catch (error) {
    if (error instanceof BootError) return { lines: error.message.split('\n'), error };
    throw error;
  }
  throw new Error('these options were accepted');
}

describe('the defaults', () => {
  const config = resolveJobsOptions({}, {});

  it('are the documented numbers', () => {
    expect(config.partitions).toBe(64);
    expect(config.fast_lane.batch_size).toBe(100);
    expect(config.fast_lane.idle_poll_ms).toEqual([1_000, 2_000, 5_000]);
    expect(config.retry.delays_ms).toEqual([60_000, 120_000, 240_000, 480_000, 960_000]);
    expect(config.lease.ttl_ms).toBe(30_000);
    expect(config.lease.heartbeat_ms).toBe(10_000);
    expect(config.lease.worker_ttl_ms).toBe(30_000);
    expect(config.pause.probe_ms).toBe(30_000);
  });

  it('apply if no options are given', () => {
    expect(resolveJobsOptions(undefined, {})).toEqual(JOBS_DEFAULTS);
  });

  it('apply to missing and undefined options within a group', () => {
    const { lease } = resolveJobsOptions({ lease: { ttl_ms: 40_000, heartbeat_ms: undefined } }, {});
    expect(lease).toEqual({ ...JOBS_DEFAULTS.lease, ttl_ms: 40_000 });
    expect(JOBS_DEFAULTS.lease.ttl_ms).toBe(30_000);
  });
});

describe('option validation', () => {
  it.each([
    [{ partitons: 8 }, 'jobs.partitons: unknown option, did you mean partitions?'],
    [{ lease: { heartbeat: 1 } }, 'jobs.lease.heartbeat: unknown option, did you mean lease.heartbeat_ms?'],
    [{ colour: 'blue' }, 'jobs.colour: unknown option'],
  ])('rejects the unknown option %j and suggests a similar name if there is one', (raw, line) => {
    expect(errorsOf(raw).lines).toEqual([line]);
  });

  it.each([
    [{ partitions: 0 }, 'jobs.partitions: expected a whole number from 1 to 4096, got 0'],
    [{ partitions: 1.5 }, 'jobs.partitions: expected a whole number from 1 to 4096, got 1.5'],
    [{ partitions: '64' }, 'jobs.partitions: expected a whole number from 1 to 4096, got "64"'],
    [{ partitions: Number.NaN }, 'jobs.partitions: expected a whole number from 1 to 4096, got null'],
    [{ partitions: null }, 'jobs.partitions: expected a whole number from 1 to 4096, got null'],
    [{ partitions: 64n }, 'jobs.partitions: expected a whole number from 1 to 4096, got bigint'],
    [{ retry: { jitter: 1.1 } }, 'jobs.retry.jitter: expected a number from 0 to 1, got 1.1'],
    [
      { retry: { delays_ms: [] } },
      'jobs.retry.delays_ms: expected a list of whole numbers from 0 to 31536000000, got []',
    ],
    [{ workers: 'maybe' }, 'jobs.workers: expected one of on, off, manual, got "maybe"'],
    [{ collection_prefix: 'my$' }, 'jobs.collection_prefix: expected at most 64 letters, digits, _ and -, got "my$"'],
    [{ context: { current: () => undefined } }, 'jobs.context: expected an object with current and run, got {}'],
    [{ context: () => undefined }, 'jobs.context: expected an object with current and run, got a function'],
    [{ lease: 30 }, 'jobs.lease: expected an object, got 30'],
    [{ lease: null }, 'jobs.lease: expected an object, got null'],
    [{ lease: [] }, 'jobs.lease: expected an object, got []'],
    ['fast', 'jobs: expected an object, got "fast"'],
  ])('reports the path, the expected value and the actual value (case %#)', (raw, line) => {
    expect(errorsOf(raw).lines).toEqual([line]);
  });

  it('reports all errors together and sets `field` to the first', () => {
    const { lines, error } = errorsOf({
      partitions: 0,
      fast_lane: { batch_size: -1, batchsize: 3 },
      retry: { jitter: 2 },
    });
    expect(lines).toHaveLength(4);
    expect(new Set(lines.map((line) => line.split(':')[0]))).toEqual(
      new Set(['jobs.fast_lane.batch_size', 'jobs.fast_lane.batchsize', 'jobs.partitions', 'jobs.retry.jitter']),
    );
    expect(error.code).toBe('invalid_options');
    expect(error.field).toBe(lines[0]?.split(':')[0]);
  });
});

it.each<[JobsAdminModuleOptions, string]>([
  [{ path: '/a b' }, 'admin.path: expected a path such as admin/sidelane, got "/a b"'],
  [{ guards: [undefined as never] }, 'admin.guards: expected a list of classes or instances, got [null]'],
  [
    { origins: ['ops.example.com'] },
    'admin.origins: expected a list of origins such as https://ops.example.com, got ["ops.example.com"]',
  ],
  [{ gards: [] } as object, 'admin.gards: unknown option, did you mean guards?'],
])('rejects an invalid option of the admin module: %#', (raw, message) => {
  expect(() => resolveAdminOptions(raw)).toThrow(expect.objectContaining({ code: 'invalid_options', message }));
});

describe('options that contradict each other', () => {
  it('limits the heartbeat interval to half of the lease', () => {
    const optionsWith = (heartbeat_ms: number): JobsModuleOptions => ({
      lease: { ttl_ms: 30_000, heartbeat_ms, margin_ms: 0 },
      fast_lane: { timeout_ms: 1_000 },
    });
    expect(resolveJobsOptions(optionsWith(15_000), {}).lease.heartbeat_ms).toBe(15_000);
    expect(errorsOf(optionsWith(15_001)).lines).toEqual([
      'jobs.lease.heartbeat_ms: expected at most half of lease.ttl_ms (15000), got 15001',
    ]);
  });

  it('limits the handler timeout to the lease minus the heartbeat interval and the margin', () => {
    const optionsWith = (timeout_ms: number): JobsModuleOptions => ({ fast_lane: { timeout_ms } });
    expect(resolveJobsOptions(optionsWith(19_000), {}).fast_lane.timeout_ms).toBe(19_000);
    expect(errorsOf(optionsWith(19_001)).lines).toEqual([
      'jobs.fast_lane.timeout_ms: expected at most lease.ttl_ms - lease.heartbeat_ms - lease.margin_ms (19000), got 19001',
    ]);
  });

  it('limits the renewal interval to a third of the lease, which must outlast the first renewal', () => {
    const optionsWith = (lease_ms: number, renew_ms: number): JobsModuleOptions => ({
      long_lane: { lease_ms, renew_ms },
    });
    expect(resolveJobsOptions(optionsWith(3_000, 1_000), {}).long_lane.renew_ms).toBe(1_000);
    expect(errorsOf(optionsWith(3_000, 1_001)).lines).toEqual([
      'jobs.long_lane.renew_ms: expected at most a third of long_lane.lease_ms (1000), got 1001',
    ]);
    expect(errorsOf(optionsWith(1_200, 200)).lines).toEqual([
      'jobs.long_lane.lease_ms: expected more than long_lane.renew_ms + lease.margin_ms (1200), got 1200',
    ]);
  });

  it('reports several conflicts together', () => {
    expect(errorsOf({ lease: { ttl_ms: 10_000, heartbeat_ms: 9_000 } }).lines).toHaveLength(2);
  });
});

describe('the environment', () => {
  it('JOBS_WORKERS=off makes a pod that only enqueues', () => {
    expect(resolveJobsOptions({}, { JOBS_WORKERS: 'off' }).workers).toBe('off');
  });

  it.each([undefined, '', 'on', 'OFF'])('JOBS_WORKERS=%s leaves the loops on', (value) => {
    expect(resolveJobsOptions({}, { JOBS_WORKERS: value }).workers).toBe('on');
  });

  it('is overridden by an option set in code', () => {
    expect(resolveJobsOptions({ workers: 'manual' }, { JOBS_WORKERS: 'off' }).workers).toBe('manual');
    expect(resolveJobsOptions({ workers: undefined }, { JOBS_WORKERS: 'off' }).workers).toBe('off');
  });
});

describe('checkOptions with custom rules', () => {
  const rules = { loud: { boolean: true }, 'group.size': { int: [1, 9] } } as const;
  const defaults = { loud: false, group: { size: 1 } };

  it('prefixes errors with the given name', () => {
    expect(checkOptions('kafka', { loud: 1, group: { size: 10 } }, defaults, rules).errors).toEqual([
      'kafka.loud: expected true or false, got 1',
      'kafka.group.size: expected a whole number from 1 to 9, got 10',
    ]);
  });

  it('returns a copy that is independent of the defaults and the input', () => {
    const raw = { group: { size: 5 } };
    const { value } = checkOptions('kafka', raw, defaults, rules);
    value.group.size = 7;
    expect([defaults.group.size, raw.group.size]).toEqual([1, 5]);
  });
});

describe('names that every object inherits', () => {
  it.each(['constructor', 'toString', 'hasOwnProperty'])('%s is an unknown option', (name) => {
    expect(() => resolveJobsOptions({ [name]: 1 } as object, {})).toThrow(`jobs.${name}: unknown option`);
  });
});

describe('the Redis URL', () => {
  it('defaults to the environment variable, and an empty string disables Redis', () => {
    const env = { QUEUE_REDIS_URL: 'redis://127.0.0.1:6379' };
    expect(resolveJobsOptions({}, env).redis.url).toBe('redis://127.0.0.1:6379');
    expect(resolveJobsOptions({ redis: { url: '' } }, env).redis.url).toBe('');
    expect(resolveJobsOptions({}, {}).redis.url).toBe('');
  });

  it.each([{ redis: { url: 'http://:geheim@h' } }, { redis: { url: 'geheim' } }, { redis: 'redis://:geheim@h' }])(
    'is not shown in the error if it is invalid, because it may contain a password',
    (raw) => {
      const { lines } = errorsOf(raw);
      expect(lines[0]).toMatch(/^jobs\.redis/);
      expect(lines.join()).not.toContain('geheim');
    },
  );
});
