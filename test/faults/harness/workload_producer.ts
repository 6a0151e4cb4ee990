/**
 * Generates a pod's workload: small transactions that enqueue jobs and record those jobs in the `produced` collection.
 * Some transactions abort after the enqueue. The random seed determines the jobs and their order. The targets take
 * turns in random order, so each target gets jobs.
 */
import { inTransaction, type Tx } from '../../../src/index.js';
import { monotonicMs } from './event_log.js';
import type { PodContext } from './pod_targets.js';
import {
  commandMs,
  EXCLUSIVE_CODES,
  FAST_TARGETS,
  isBatch,
  isLossy,
  KAFKA_TARGETS,
  LOCKED,
  LONG_TARGETS,
  LOSSY_TARGET,
  NEW_TARGETS,
  type Behaviour,
  type PlannedJob,
  type PodSettings,
} from './pod_settings.js';
import { Deck, SeededRandom } from './seeded_random.js';

const BEHAVIOURS: readonly (readonly [Behaviour, number])[] = [
  ['fail_once', 0.08],
  ['fail_twice', 0.02],
  ['unreachable_once', 0.02],
  ['slow', 0.06],
  ['complete', 0.05],
  ['reject', 0.02],
];
const KEYS = 4;
/** The fraction of transactions whose jobs all have the same key. */
const BURST_SHARE = 0.15;

class PlannedAbort extends Error {}

const targetsOf = ({ version, kafka, redis_url, targets }: PodSettings): readonly string[] =>
  targets ?? [
    ...FAST_TARGETS,
    ...LONG_TARGETS,
    ...(version >= 2 ? NEW_TARGETS : []),
    ...(kafka ? KAFKA_TARGETS : []),
    ...(redis_url ? [LOSSY_TARGET, LOSSY_TARGET, LOSSY_TARGET] : []),
  ];

export class WorkloadProducer {
  private readonly random: SeededRandom;
  private count = 0;
  private readonly targets: Deck<string>;
  private perSecond: number;
  private running: Promise<void> | undefined;

  constructor(private readonly pod: PodContext) {
    this.random = new SeededRandom(`${pod.settings.seed} ${pod.settings.name}`);
    this.perSecond = pod.settings.produce_per_s;
    this.targets = new Deck(this.random, targetsOf(pod.settings));
  }

  set(perSecond: number): void {
    this.perSecond = perSecond;
    this.start();
  }

  start(): void {
    if (this.perSecond > 0) this.running ??= this.loop().finally(() => (this.running = undefined));
  }

  async stop(): Promise<void> {
    this.perSecond = 0;
    await this.running;
  }

  private async loop(): Promise<void> {
    while (this.perSecond > 0) {
      const next = monotonicMs() + 1000 / this.perSecond;
      const jobs = this.plan();
      const abort = this.random.chance(0.05);
      if (abort) this.targets.putBack(jobs.map(({ target }) => target));
      await this.enqueue(jobs, abort).catch(() => undefined); // the failure is already in the event log
      const wait = next - monotonicMs();
      if (wait > 0) await new Promise((resolve) => setTimeout(resolve, wait));
    }
  }

  /**
   * Starts concurrent updates of one locked document. Each occupies a connection of the application's pool while it
   * waits.
   */
  updateLocked(times: number): void {
    const { connection, eventLog } = this.pod;
    const update = async (): Promise<void> => {
      const locked = connection.collection<{ _id: string; updates: number }>(LOCKED.collection);
      await locked.updateOne({ _id: LOCKED.id }, { $inc: { updates: 1 } });
    };
    for (let nth = 0; nth < times; nth++)
      update().catch((error: unknown) => eventLog.write({ what: 'trouble', text: String(error) }));
  }

  /** Enqueues the jobs in one business transaction. */
  async enqueue(jobs: readonly PlannedJob[], abort = false): Promise<void> {
    const { connection, collection, sideEffect, eventLog, settings } = this.pod;
    const names = jobs.flatMap(({ n, duplicate_of }) => (duplicate_of ? [] : n));
    const startedAt = monotonicMs();
    const logResult = (error?: string): void =>
      eventLog.write({ what: 'business', ms: Math.round(monotonicMs() - startedAt), ...(error && { error }) });
    try {
      const work = async (tx: Tx): Promise<void> => {
        const items = [];
        const docs = [];
        for (const { key, ...job } of jobs) {
          const version = key === undefined ? 0 : await sideEffect.nextVersion(key, tx);
          const { n, target, code, delay_ms, behaviour, duplicate_of } = job;
          if (!duplicate_of) docs.push({ n, target, key, version, behaviour });
          const options = {
            dedupe_key: duplicate_of ?? n,
            version,
            ...(key && { key }),
            ...(code && { code }),
            ...(delay_ms && { delay_ms }),
          };
          items.push({ target, payload: { n, behaviour, version, ...(key && { key }) }, ...options });
        }
        await collection('produced').insertMany(docs, { session: tx.session });
        await sideEffect.enqueueMany(items, tx);
        tx.afterCommit(() => eventLog.write({ what: 'hook', jobs: names }));
        if (abort) throw new PlannedAbort();
      };
      // Graceful shutdown waits for this transaction, so a commit that never gets a reply must time out.
      await inTransaction(connection, work, { endsWithinMs: commandMs(settings) });
      logResult();
    } catch (error) {
      const isPlannedAbort = error instanceof PlannedAbort;
      if (isPlannedAbort) eventLog.write({ what: 'aborted', jobs: names });
      logResult(isPlannedAbort ? undefined : String(error));
      throw error;
    }
  }

  private plan(): PlannedJob[] {
    const jobs = Array.from({ length: this.random.int(1, 4) }, () => this.planJob());
    return this.random.chance(BURST_SHARE) ? this.asBurst(jobs) : jobs;
  }

  /**
   * Gives all jobs the same ordering key, and plans a failure for the first job. The later jobs are due, but they must
   * wait until a retry of the first job succeeds.
   */
  private asBurst(jobs: PlannedJob[]): PlannedJob[] {
    const head = jobs.find(({ key, target }) => key !== undefined && target.startsWith('fast:'));
    if (!head) return jobs;
    this.targets.putBack(jobs.flatMap(({ target }) => (target === head.target ? [] : target)));
    return jobs.map(({ n }, index) => {
      const behaviour = index === 0 ? this.random.pick(['fail_once', 'fail_twice'] as const) : 'ok';
      return { n, target: head.target, key: head.key!, behaviour };
    });
  }

  private planJob(): PlannedJob {
    const { name } = this.pod.settings;
    const { random } = this;
    const n = `${name}-${++this.count}`;
    const target = this.targets.deal();
    let behaviour = this.behaviour();
    // Three kinds of jobs do not use `ctx.complete`. A batch handler cannot call it. A lossy job has no document to
    // complete. An exclusive job would let the next job of its type start while its own handler is still running.
    if (behaviour === 'complete' && (isBatch(target) || ['long:exclusive', LOSSY_TARGET].includes(target)))
      behaviour = 'ok';
    const keyed = !target.startsWith('long:') && random.chance(0.7);
    const key = `${target} ${name} ${random.int(1, KEYS)}`;
    const code = random.pick(EXCLUSIVE_CODES);
    const delayed = random.chance(0.08) && !isLossy(target);
    return {
      n,
      target,
      behaviour,
      ...(keyed && { key }),
      ...(target === 'long:exclusive' && { code }),
      ...(delayed && { delay_ms: 200 }),
    };
  }

  private behaviour(): Behaviour {
    let draw = this.random.next();
    for (const [behaviour, defaultShare] of BEHAVIOURS) {
      const share = this.pod.settings.behaviours?.[behaviour] ?? defaultShare;
      if (draw < share) return behaviour;
      draw -= share;
    }
    return 'ok';
  }
}
