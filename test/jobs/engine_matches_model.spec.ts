/**
 * Compares the engine with a small in-memory model. Both get the same random sequence of enqueues, failures, admin
 * actions and crashes. After each step, they must have run the same jobs in the same order, and they must store the
 * same jobs. If they differ, fast-check prints the shortest failing sequence and its seed.
 */
import { afterAll, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { JobControl } from '../../src/jobs/control/job_control.service.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
import { sized } from '../support/choose_test_size.js';

const T = 'model:send';
const BACKOFF_MS = 5_000;
const MAX_ATTEMPTS = 2;
/** Advancing the clock by this much expires every partition lease. */
const LEASE_MS = 31_000;
const KEYS = ['a', 'b'] as const;
/** How many random sequences of steps to test. Set `MODEL_RUNS` for more sequences, `MODEL_SEED` for different ones. */
const RUNS = Number(process.env['MODEL_RUNS'] ?? sized(25, 250));
const SEED = Number(process.env['MODEL_SEED'] ?? 1);
/** Average time allowed per random sequence of steps. The test fails if it takes longer than `RUNS * RUN_MS`. */
const RUN_MS = 8_000;

type Step =
  | { do: 'enqueue'; key: string; fails: number }
  | { do: 'run' | 'pause' | 'resume' | 'wait' }
  /** The pod crashes while it runs the next due job, if there is one. */
  | { do: 'crash' }
  | { do: 'cancel' | 'retry' | 'skip'; which: number };

interface ModelJob {
  readonly name: string;
  readonly key: string;
  fails: number;
  state: 'waiting' | 'dead';
  attempts: number;
  due: number;
}

class Model {
  now = 0;
  paused = false;
  readonly ran: string[] = [];
  jobs: ModelJob[] = [];

  constructor(private readonly blocks: boolean) {}

  /**
   * Returns the next job to start. Ordering keys are tried alphabetically, and the jobs of one key keep their order.
   */
  next(): ModelJob | undefined {
    const sorted = [...this.jobs].sort((a, b) => a.key.localeCompare(b.key));
    return sorted.find((job) => {
      const before = this.jobs.slice(0, this.jobs.indexOf(job)).filter(({ key }) => key === job.key);
      const isBlocked = before.some(({ state }) => state === 'waiting' || this.blocks);
      return job.state === 'waiting' && job.due <= this.now && !isBlocked;
    });
  }

  run(): void {
    for (let job = this.next(); job && !this.paused; job = this.next()) {
      this.ran.push(job.name);
      if (job.fails === 0) this.remove(job);
      else if (++job.attempts < MAX_ATTEMPTS) job.due = this.now + BACKOFF_MS;
      else job.state = 'dead';
      if (job.fails > 0) job.fails--;
    }
  }

  remove(job: ModelJob): void {
    this.jobs = this.jobs.filter((other) => other !== job);
  }
}

/** Applies the steps to the real engine and database. A new pod replaces each crashed pod. */
class Engine {
  readonly ran: string[] = [];
  readonly fails = new Map<string, number>();
  admin!: AdminApp;
  private hangs: (() => void) | undefined;

  constructor(
    private readonly db: TestDatabase,
    private readonly after_dead: 'block' | 'continue',
  ) {}

  async boot(now?: Date): Promise<void> {
    const handler = async ({ dedupe_key }: Job): Promise<void> => {
      this.ran.push(dedupe_key);
      if (this.hangs) {
        this.hangs();
        await new Promise(() => undefined);
      }
      const left = this.fails.get(dedupe_key) ?? 0;
      this.fails.set(dedupe_key, Math.max(0, left - 1));
      if (left > 0) throw new Error('no');
    };
    const retry = { delays_ms: [BACKOFF_MS], jitter: 0 };
    const target: JobTargetOptions = { name: T, lane: 'fast', handler, retry, after_dead: this.after_dead };
    this.admin = await AdminApp.start(this.db, { jobs: { partitions: 1, hints: 'off' }, targets: [target] });
    if (now) this.admin.clock.advance(now.getTime() - this.admin.clock.now().getTime());
    await this.admin.pod.leases.heartbeat();
  }

  async run(): Promise<void> {
    const { pod } = this.admin;
    await pod.pause.refresh();
    // Drain again if a lane iteration failed because the database was slow. A pod's background loop would also retry.
    for (let failed = -1; failed < pod.eventsOf('round_failed').length;) {
      failed = pod.eventsOf('round_failed').length;
      await pod.drain();
    }
  }

  async wait(ms: number): Promise<void> {
    this.admin.clock.advance(ms);
    await this.admin.pod.leases.heartbeat();
  }

  async crash(): Promise<void> {
    const sending = new Promise<void>((resolve) => (this.hangs = resolve));
    const { pod, clock, app } = this.admin;
    await pod.pause.refresh();
    const round = pod.drain().catch(() => undefined);
    await Promise.race([sending, round]);
    await pod.crash();
    this.hangs = undefined;
    app.getHttpServer().close();
    await this.boot(new Date(clock.now().getTime() + LEASE_MS));
  }

  async decide(action: 'skip' | 'retry', name: string): Promise<void> {
    const doc = await this.admin.pod.jobs.findOne({ dedupe_key: name });
    await this.admin.post(`/jobs/${doc!._id.toHexString()}/${action}`, {}).expect(200);
  }
}

/** Groups the names of the jobs that ran by ordering key, because order is only guaranteed within one key. */
const byKey = (ran: readonly string[]): string[][] => KEYS.map((key) => ran.filter((name) => name.startsWith(key)));

async function runSequence(db: TestDatabase, after_dead: 'block' | 'continue', steps: readonly Step[]): Promise<void> {
  await db.reset();
  const model = new Model(after_dead === 'block');
  const engine = new Engine(db, after_dead);
  await engine.boot();
  const pick = (which: number, state: ModelJob['state']): ModelJob | undefined => {
    const candidates = model.jobs.filter((job) => job.state === state);
    return candidates[which % Math.max(1, candidates.length)];
  };
  for (const [number, step] of steps.entries()) {
    // Advance by 1 ms per step, so that no two retries are due at the same time.
    model.now += 1;
    engine.admin.clock.advance(1);
    await applyStep(step, number);
    const docs = await engine.admin.pod.jobs.find({}, { sort: { version: 1 } }).toArray();
    const kept = docs.map((doc) => [doc.dedupe_key, doc.status === 'DEAD' ? 'dead' : 'waiting', doc.attempts]);
    expect({ step, ran: byKey(engine.ran), kept }).toEqual({
      step,
      ran: byKey(model.ran),
      kept: model.jobs.map(({ name, state, attempts }) => [name, state, attempts]),
    });
  }
  await engine.admin.close();

  async function applyStep(step: Step, number: number): Promise<void> {
    const { pod } = engine.admin;
    const control = pod.module.get(JobControl);
    switch (step.do) {
      case 'enqueue': {
        const { key, fails } = step;
        const name = `${key}${number}`;
        model.jobs.push({ name, key, fails, state: 'waiting', attempts: 0, due: model.now });
        engine.fails.set(name, fails);
        await pod.sideEffect.enqueue(T, number, { key, version: number, dedupe_key: name });
        return;
      }
      case 'run':
        model.run();
        return engine.run();
      case 'wait':
        model.now += BACKOFF_MS;
        return engine.wait(BACKOFF_MS);
      case 'pause':
      case 'resume':
        if (model.paused === (step.do === 'pause')) return;
        model.paused = step.do === 'pause';
        await engine.admin.post(`/targets/${T}/${step.do}`, { reason: 'test' }).expect(200);
        return;
      case 'crash': {
        const sent = model.paused ? undefined : model.next();
        if (sent) model.ran.push(sent.name);
        if (sent) sent.state = 'dead'; // the at-most-once job may have been delivered
        model.now += LEASE_MS;
        return engine.crash();
      }
      case 'cancel': {
        const job = pick(step.which, 'waiting');
        if (job) model.remove(job);
        expect(await control.cancel(T, job?.name ?? 'nobody')).toBe(job ? 'cancelled' : 'gone');
        return;
      }
      case 'retry': {
        const job = pick(step.which, 'dead');
        if (!job) return;
        Object.assign(job, { state: 'waiting', attempts: 0, due: model.now });
        if (step.which % 2) expect(await control.retry(T, job.name)).toBe('retried');
        else await engine.decide('retry', job.name);
        return;
      }
      case 'skip': {
        const job = pick(step.which, 'dead');
        if (!job) return;
        model.remove(job);
        return engine.decide('skip', job.name);
      }
    }
  }
}

const which = fc.nat(9);
const key = fc.constantFrom(...KEYS);
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ do: fc.constant('enqueue' as const), key, fails: fc.constantFrom(0, 0, 1, 2, 3) }),
  },
  { weight: 6, arbitrary: fc.record({ do: fc.constantFrom('run' as const, 'run' as const, 'wait' as const) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constantFrom('pause' as const, 'resume' as const, 'crash' as const) }) },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constantFrom('cancel' as const, 'retry' as const, 'skip' as const), which }),
  },
);

const db = new TestDatabase();
afterAll(() => db.drop());

it(
  'behaves like the model for random sequences of actions',
  async () => {
    const sequence = fc.array(step, { minLength: 5, maxLength: 25, size: 'max' });
    const property = fc.asyncProperty(
      fc.constantFrom('block' as const, 'continue' as const),
      sequence,
      (after_dead, steps) => runSequence(db, after_dead, steps),
    );
    await fc.assert(property, {
      numRuns: RUNS,
      seed: SEED,
      interruptAfterTimeLimit: RUNS * RUN_MS,
      markInterruptAsFailure: true,
      verbose: 1,
    });
  },
  RUNS * RUN_MS + 60_000,
);
