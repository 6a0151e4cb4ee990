/** Runs an application's jobs in tests, with the real engine, a real database and a fake clock. */
import type { INestApplicationContext } from '@nestjs/common';
import type { TestingModule, TestingModuleBuilder } from '@nestjs/testing';
import { isNativeError } from 'node:util/types';
import { SidelaneError } from '../common/errors.js';
import { machineTimers, systemTime } from '../common/ports/clock.js';
import { TargetPause } from '../jobs/admission/target_pause.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JOBS_OPTIONS } from '../jobs/jobs.module.js';
import { JOBS_CONFIG, resolveJobsOptions, type BootConfig, type JobsModuleOptions } from '../jobs/jobs.options.js';
import type { Job, JobStatus, JsonValue } from '../jobs/jobs.types.js';
import { toJob } from '../jobs/runs/job_runner.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../jobs/store/collections.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import type { RegisteredTarget } from '../jobs/targets/target_options.js';
import type { JobTargetRef } from '../jobs/targets/define_target.js';
import { SchedulesService } from '../schedules/schedules.service.js';
import { SCHEDULES_COLLECTIONS } from '../schedules/schedules.store.js';
import { ManualRunner, type DrainControl } from './manual_job_runner.js';
import { FailureTracker } from './simulate_and_record_failures.js';
import { ManualScheduler } from './manual_scheduler.js';
import { overrideClock, TestClock } from './test_clock.js';
import { findJobs, resetJobs } from './test_queries.store.js';
import { parseDuration, parseTime, type Duration } from './parse_time.js';

/** Options for `testJobs`. */
export interface TestJobsOptions<App extends INestApplicationContext> {
  /** Creates the application, which `testJobs` then initializes. Default: the testing module itself, without HTTP. */
  app?(module: TestingModule): App | Promise<App>;
  /** The initial time of the test clock. A string must include a time zone. Default: the current time. */
  now?: Date | string;
}

/** A job with its stored state. */
export interface EnqueuedJob<Payload = JsonValue> extends Job<Payload> {
  readonly status: JobStatus;
  /** The earliest start time requested at enqueue. */
  readonly run_at: Date;
  /** When the job is next due. Later than `run_at` after a failure. */
  readonly next_run_at: Date;
  /** The error message of the last failed run. */
  readonly last_error?: string;
}

/** Options for `drain`, `advance` and `runSlot`. */
export interface DrainOptions {
  /** If true, handler errors are not rethrown, so you can inspect the failed jobs with `enqueued()`. Default: false. */
  allowFailures?: boolean;
  /**
   * The maximum number of polling rounds. If jobs are still due after that, the call throws. This stops a handler that
   * enqueues jobs forever. Default: 100.
   */
  rounds?: number;
}

/** How long a partition lease lasts in tests. The lease must not expire, even if a test moves the clock far ahead. */
const CENTURY_MS = 100 * 365 * 24 * 3_600_000;

/**
 * If closing the application takes longer than this, the fake clock switches to real time so that the shutdown timeouts
 * can fire. Only a hung handler causes such a delay.
 */
const CLOSE_WAIT_MS = 1_500;
const GRACE_MS = 100;

/**
 * Starts the application with a fake clock and no background loops. Jobs run only when the test calls `drain`,
 * `advance` or `runSlot`.
 *
 * @param builder The result of `Test.createTestingModule()`, without calling `.compile()`.
 */
export async function testJobs<App extends INestApplicationContext = TestingModule>(
  builder: TestingModuleBuilder,
  options: TestJobsOptions<App> = {},
): Promise<TestJobs<App>> {
  assertIsBuilder(builder);
  const clock = new TestClock(options.now === undefined ? systemTime.wall() : parseTime(options.now, 'now').getTime());
  const manualConfig = (raw: JobsModuleOptions): BootConfig => {
    const config = resolveJobsOptions(raw);
    const lease = { ...config.lease, ttl_ms: CENTURY_MS, worker_ttl_ms: CENTURY_MS };
    return { ...config, workers: 'manual', lease, shutdown_grace_ms: GRACE_MS, expires: 'never' };
  };
  const module = await overrideClock(builder, clock)
    .overrideProvider(JOBS_CONFIG)
    .useFactory({ factory: manualConfig, inject: [JOBS_OPTIONS] })
    .compile();
  let app = module as INestApplicationContext as App;
  try {
    if (!hasProvider(module, JOBS_CONFIG))
      throw usageError('no_engine', 'this module does not import JobsModule.forRoot()');
    if (options.app) app = await options.app(module);
    await app.init();
    const jobs = new TestJobs(app, clock);
    await jobs.begin();
    return jobs;
  } catch (error) {
    await close(app, clock); // open connections would keep the test's process alive
    throw error;
  }
}

/** Controls jobs and time in a test. Returned by `testJobs`. */
export class TestJobs<App extends INestApplicationContext = INestApplicationContext> {
  private readonly collections: JobsCollections;
  private readonly targets: JobTargetsRegistry;
  private readonly pause: TargetPause;
  private readonly failures: FailureTracker;
  private readonly scheduler: ManualScheduler | undefined;
  private readonly runner: ManualRunner;

  /** @internal Use `testJobs` to create an instance. */
  constructor(
    readonly app: App,
    private readonly clock: TestClock,
  ) {
    this.collections = app.get(JOBS_COLLECTIONS);
    this.targets = app.get(JobTargetsRegistry);
    this.pause = app.get(TargetPause);
    this.failures = new FailureTracker(app.get(JobsEvents));
    this.scheduler = hasProvider(app, SCHEDULES_COLLECTIONS) ? new ManualScheduler(app, clock) : undefined;
    this.runner = new ManualRunner(app, clock, this.scheduler);
  }

  /** @internal */
  begin(): Promise<void> {
    return this.runner.begin();
  }

  /** The current time of the test clock. Inject `CLOCK` to use the same time in your own code. */
  get now(): Date {
    return this.clock.now();
  }

  /**
   * Returns the stored jobs of a target, or of all targets, in enqueue order. A successful job is deleted, so it
   * appears here only if its target sets `keep_done_ms`.
   */
  async enqueued<Payload = JsonValue>(target?: string | JobTargetRef<Payload>): Promise<EnqueuedJob<Payload>[]> {
    const registered = target === undefined ? undefined : this.requireTarget(target);
    if (registered?.lossy)
      throw usageError(
        'lossy_target',
        `cannot list the jobs of ${registered.name}: lossy jobs are not stored in the database`,
      );
    const docs = await findJobs(this.collections, registered?.name);
    return docs.map((doc) => {
      const { status, run_at, next_run_at, last_error } = doc;
      const job = toJob(doc) as Job<Payload>;
      return { ...job, status, run_at, next_run_at, ...(last_error !== undefined && { last_error }) };
    });
  }

  /**
   * Runs due jobs until no job is due. This includes jobs that the handlers enqueue. Rethrows the first handler error,
   * but ignores errors that the test injected with `fail()`.
   */
  drain(options: DrainOptions = {}): Promise<void> {
    return this.withFailureCheck(options, (drain) => this.runner.drain(drain));
  }

  /**
   * Advances the clock, and processes each of these events at its due time: a retry, a delayed job, a scheduled run,
   * the end of a pause, and the expiry of a claim. Rethrows errors like `drain()`. After an error, the clock stays at
   * the time of the failure.
   */
  advance(duration: Duration, options: DrainOptions = {}): Promise<void> {
    const ms = parseDuration(duration);
    return this.withFailureCheck(options, (drain) => this.runner.advance(ms, drain));
  }

  /**
   * Runs the schedule named `code` now, with `slot` as its scheduled time. Also runs all other due jobs, like `drain`.
   */
  async runSlot(code: string, slot: Date | string, options: DrainOptions = {}): Promise<void> {
    if (!this.scheduler) throw usageError('no_schedules', 'this module does not import SchedulesModule.forRoot()');
    await this.app.get(SchedulesService).runNow(code, parseTime(slot, 'slot'), null);
    await this.drain(options);
  }

  /**
   * Makes the target's next run fail with `error`, without calling the handler. Set `times` to fail several runs.
   * `drain()` and `advance()` do not rethrow this error.
   */
  fail(target: string | JobTargetRef, error: Error, { times = 1 }: { times?: number } = {}): void {
    if (!isNativeError(error)) throw usageError('invalid_error', 'fail: expected an Error to throw', 'error');
    if (!(times >= 1))
      throw usageError('invalid_times', `fail: expected times to be at least 1, got ${times}`, 'times');
    this.failures.inject(this.requireTarget(target), error, times);
  }

  /** Deletes all jobs, pauses, rate-limit usage and injected failures. Schedules and the clock are unchanged. */
  async clear(): Promise<void> {
    this.failures.clearInjected();
    await this.pause.flush();
    await resetJobs(this.collections);
    await this.pause.refresh();
  }

  /** Closes the application. Returns within a few seconds even if a handler hangs. */
  close(): Promise<void> {
    return close(this.app, this.clock);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  private requireTarget(target: string | JobTargetRef): RegisteredTarget {
    return this.targets.require(typeof target === 'string' ? target : target.name);
  }

  private withFailureCheck(options: DrainOptions, work: (drain: DrainControl) => Promise<void>): Promise<void> {
    const { allowFailures = false, rounds = 100 } = options;
    this.failures.clearRecorded();
    return work({ rounds, afterRound: () => this.failures.throwFirst(allowFailures) });
  }
}

/**
 * Closes the application. Shutdown timeouts never fire on the fake clock, so the clock switches to real time if closing
 * takes too long.
 */
async function close(app: INestApplicationContext, clock: TestClock): Promise<void> {
  const timer = machineTimers.after(CLOSE_WAIT_MS, () => clock.release());
  await app.close();
  timer.cancel();
}

/**
 * Throws unless the argument is an uncompiled `TestingModuleBuilder`. Untyped code could pass a compiled module, but
 * that module already has the real clock and would run its background loops.
 */
function assertIsBuilder(builder: object | undefined): void {
  if (builder && 'overrideProvider' in builder) return;
  if (builder && 'createNestApplication' in builder)
    throw usageError('compiled', 'the module is already compiled; leave out the .compile() call');
  throw usageError('no_builder', 'expected Test.createTestingModule({ imports: [AppModule] })');
}

function usageError(code: string, text: string, field?: string): SidelaneError {
  return new SidelaneError(code, `testJobs: ${text}`, field);
}

function hasProvider(app: INestApplicationContext, token: symbol): boolean {
  try {
    app.get(token);
    return true;
  } catch {
    return false;
  }
}
