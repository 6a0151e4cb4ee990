/**
 * Tests at-most-once delivery with `max_in_flight` above 1. The target sends a separate request for each Kafka
 * partition, so an error affects only the jobs of that partition.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Admin } from 'kafkajs';
import { randomUUID } from 'node:crypto';
import { machineTimers } from '../../src/common/ports/clock.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';
import type { Job, JobContext } from '../../src/jobs/jobs.types.js';
import { JobTargetsRegistry } from '../../src/jobs/targets/job_targets.registry.js';
import {
  JobHeldBack,
  JobRejected,
  SharedFailure,
  TargetOutcomeUnknown,
  TargetUnreachable,
} from '../../src/jobs/targets/target_errors.js';
import type { KafkaModuleOptions } from '../../src/kafka/kafka.options.js';
import { FakeBrokers, type PartitionFault } from './fake_brokers.js';
import { createTopics, sizeOfTopic } from '../../scripts/local_servers/kafka/kafka_topics.js';

// kafkajs reads NODE_ENV on import and has different defaults for "test". Use the production defaults.
process.env['NODE_ENV'] = 'production';
const { Kafka, Partitioners, logLevel } = await import('kafkajs');
const { resolveKafkaOptions } = await import('../../src/kafka/kafka.options.js');
const { KafkaProducer } = await import('../../src/kafka/kafka.producer.js');
const { KafkaTargets } = await import('../../src/kafka/kafka.target.js');

const context: JobContext = {
  signal: new AbortController().signal,
  attempt: 1,
  progress: () => undefined,
  complete: () => Promise.reject(new Error('not used')),
};
const CODE = 'order_changed';
const OTHER = 'order_logged';

type Outcomes = readonly (Error | undefined)[];

/** Calls the real target registry, Kafka targets and producer in the same way as the fast lane does. */
class Pod {
  readonly producer: InstanceType<typeof KafkaProducer>;
  private readonly registry = new JobTargetsRegistry(JOBS_DEFAULTS);

  constructor(
    private readonly topic: string,
    options: KafkaModuleOptions,
    max_in_flight: number | undefined = 20,
  ) {
    const rule = { default_topic: topic, ...(max_in_flight !== undefined && { max_in_flight }) };
    const topics = [CODE, OTHER].map((event) => ({ event, ...rule }));
    const timeouts = { connect_timeout_ms: 6_000, request_timeout_ms: 5_000 };
    const config = resolveKafkaOptions({ ...timeouts, topics, target_topics: '', ...options }, {});
    this.producer = new KafkaProducer(config);
    new KafkaTargets(config, this.producer, this.registry).onModuleInit();
  }

  get target() {
    return this.registry.require(`kafka:${this.topic}`);
  }

  job(key: string | undefined, change: Partial<Job> = {}): Job {
    const id = randomUUID().replaceAll('-', '').slice(0, 24);
    const { name: target } = this.target;
    const content = {
      id,
      target,
      code: CODE,
      version: 1,
      payload: id,
      dedupe_key: id,
      headers: {},
      attempts: 0,
      crashes: 0,
    };
    return { ...content, ...(key !== undefined && { key }), created_at: new Date(0), ...change };
  }

  /** Returns each job's error, or `undefined` for success, in the order of `jobs`. */
  async send(jobs: readonly Job[]): Promise<Outcomes> {
    try {
      const results = await this.target.batch_handler!(jobs, context);
      return Array.from(jobs, (_, index) => results?.[index]);
    } catch (error) {
      return jobs.map(() => error as Error);
    }
  }
}

/** Returns the `nth` message key that Kafka's default partitioner assigns to `partition`. */
function keyOf(partition: number, partitionCount: number, nth = 0): string {
  const partitionMetadata = Array.from({ length: partitionCount }, (_, partitionId) => ({
    partitionId,
    leader: 0,
    partitionErrorCode: 0,
    replicas: [],
    isr: [],
  }));
  const partitioner = Partitioners.DefaultPartitioner();
  for (let n = 0, left = nth; ; n++) {
    const found = partitioner({ topic: 't', partitionMetadata, message: { key: `DO-${n}`, value: '' } }) === partition;
    if (found && left-- === 0) return `DO-${n}`;
  }
}

describe('at-most-once batches, with faults injected per partition', () => {
  let kafka: FakeBrokers;
  let pod: Pod;

  beforeEach(async () => {
    kafka = await FakeBrokers.open(2);
    pod = new Pod('orders', { brokers: kafka.brokers });
  });

  afterEach(async () => {
    await pod.producer.onApplicationShutdown();
    await kafka.close();
  });

  /** Six jobs that alternate between partitions 0 and 1. */
  const mixedJobs = (): Job[] => [0, 1, 0, 1, 0, 1].map((partition, nth) => pod.job(keyOf(partition, 2, nth % 3)));
  const ofPartition = <T>(partition: number, all: readonly T[]): T[] => all.filter((_, nth) => nth % 2 === partition);
  const succeeded = [undefined, undefined, undefined];

  const table: [condition: string, fault: PartitionFault, outcome: Outcomes[number], accepted: number][] = [
    ['rejects a message as too large', 10, expect.any(SharedFailure) as unknown as Error, 0],
    ['rejects a message as corrupt', 2, expect.any(SharedFailure) as unknown as Error, 0],
    ['denies write access', 29, expect.any(SharedFailure) as unknown as Error, 0],
    ['is unknown to its broker', 3, expect.any(TargetUnreachable) as unknown as Error, 0],
    ['has a new leader', 6, expect.any(TargetUnreachable) as unknown as Error, 0],
    ['has too few replicas', 19, expect.any(TargetUnreachable) as unknown as Error, 0],
    ['times out waiting for replicas', 7, expect.objectContaining({ target_up: true }) as unknown as Error, 0],
    ['reports a network error', 13, expect.objectContaining({ target_up: true }) as unknown as Error, 0],
    ['loses replicas after the append', 20, expect.objectContaining({ target_up: false }) as unknown as Error, 0],
    ['never responds', 'mute', expect.objectContaining({ target_up: false }) as unknown as Error, 3],
    ['resets the connection', 'reset', expect.objectContaining({ target_up: false }) as unknown as Error, 3],
  ];

  it.each(table)('fails only the jobs of the partition that %s', async (_, fault, outcome, accepted) => {
    kafka.faults.set(1, fault);
    const jobs = mixedJobs();
    const outcomes = await pod.send(jobs);
    expect(ofPartition(0, outcomes)).toEqual(succeeded);
    expect(ofPartition(1, outcomes)).toEqual([outcome, outcome, outcome]);
    for (const error of ofPartition(1, outcomes)) {
      if (error && 'target_up' in error) expect(error).toBeInstanceOf(TargetOutcomeUnknown);
    }
    expect(kafka.accepted.get(0)).toEqual(ofPartition(0, jobs).map(({ payload }) => payload));
    expect(kafka.accepted.get(1) ?? []).toHaveLength(accepted);
    expect(new Set(kafka.requests.map(String))).toEqual(new Set(['0', '1']));
    // Kafka errors 3, 6 and 19 prove that nothing was written, so the producer retries that request twice.
    expect(kafka.requests).toHaveLength([3, 6, 19].includes(fault as number) ? 4 : 2);
  });

  describe('when the topic of another event is missing or unauthorized', () => {
    let both: Pod;

    beforeEach(async () => {
      both = new Pod('orders', { brokers: kafka.brokers, settings: () => ({ topic_names: { [OTHER]: 'log' } }) });
      for (const code of [CODE, OTHER]) expect(await both.send([both.job('DO-1', { code })])).toEqual([undefined]);
    });

    afterEach(() => both.producer.onApplicationShutdown());

    const unknownOutcomes: [response: string, fault: number, target_up: boolean][] = [
      ['replicas lost after the append', 20, false],
      ['a replication timeout', 7, true],
    ];
    const cases = [3, 29].flatMap((topicError) => unknownOutcomes.map((each) => [...each, topicError] as const));

    it.each(cases)(
      'still reports %s (%d) as an unknown outcome (target up: %s, topic error %d)',
      async (_, fault, target_up, topicError) => {
        kafka.topicErrors.set('log', topicError);
        kafka.faults.set(1, fault);
        const outcome = expect.objectContaining({ name: 'TargetOutcomeUnknown', target_up });
        expect(await both.send([both.job(keyOf(1, 2))])).toEqual([outcome]);
      },
    );

    it.each([3, 29])('still reports a leader change as "not sent" (topic error %d)', async (topicError) => {
      kafka.topicErrors.set('log', topicError);
      kafka.faults.set(1, 6);
      const outcomes = await both.send([both.job(keyOf(1, 2)), both.job(keyOf(1, 2))]);
      expect(outcomes).toEqual([expect.any(TargetUnreachable), expect.any(TargetUnreachable)]);
    });

    it('still reports a rejected record as rejected', async () => {
      kafka.topicErrors.set('log', 3);
      kafka.faults.set(1, 10);
      expect(await both.send([both.job(keyOf(1, 2))])).toEqual([
        expect.objectContaining({ type: 'MESSAGE_TOO_LARGE' }),
      ]);
    });
  });

  it('reports the errors of two partitions separately', async () => {
    kafka.faults.set(0, 10);
    kafka.faults.set(1, 'mute');
    const outcomes = await pod.send(mixedJobs());
    expect(ofPartition(0, outcomes).every((error) => error instanceof SharedFailure)).toBe(true);
    expect(ofPartition(1, outcomes).every((error) => error instanceof TargetOutcomeUnknown)).toBe(true);
  });

  it('attributes a broker error to the job if it is the only job in its partition', async () => {
    kafka.faults.set(1, 10);
    const outcomes = await pod.send([pod.job(keyOf(0, 2)), pod.job(keyOf(0, 2)), pod.job(keyOf(1, 2))]);
    expect(outcomes).toEqual([undefined, undefined, expect.objectContaining({ type: 'MESSAGE_TOO_LARGE' })]);
    expect(outcomes[2]).not.toBeInstanceOf(SharedFailure);
  });

  it("does not apply one record's acknowledgement to an identical record", async () => {
    kafka.faults.set(1, 'mute');
    const identical = { payload: 'the same', headers: { event_id: 'the same' } };
    const outcomes = await pod.send([pod.job(keyOf(0, 2), identical), pod.job(keyOf(1, 2), identical)]);
    expect(outcomes).toEqual([undefined, expect.any(TargetOutcomeUnknown)]);
  });

  it('keeps an unknown outcome if an identical record gets an error from another partition', async () => {
    kafka.faults.set(0, 6);
    kafka.faults.set(1, 'mute');
    const identical = { payload: 'the same', headers: { event_id: 'the same' } };
    const outcomes = await pod.send([pod.job(keyOf(0, 2), identical), pod.job(keyOf(1, 2), identical)]);
    expect(outcomes[1]).toBeInstanceOf(TargetOutcomeUnknown);
  });

  it('sends a batch of one job without grouping by partition', async () => {
    expect(await pod.send([pod.job('DO-1')])).toEqual([undefined]);
    kafka.faults.set(0, 10).set(1, 10);
    expect(await pod.send([pod.job('DO-1')])).toEqual([expect.objectContaining({ type: 'MESSAGE_TOO_LARGE' })]);
  });

  it('uses new partitions after a failure has refreshed the metadata', async () => {
    const keys = [0, 1, 2, 3].map((partition) => keyOf(partition, 4));
    kafka.partitions = 1;
    const all = () => pod.send(keys.map((key) => pod.job(key)));
    expect(await all()).toEqual(keys.map(() => undefined));
    kafka.partitions = 4;
    expect(await all()).toEqual(keys.map(() => undefined));
    expect([...kafka.accepted.keys()]).toEqual([0]);
    kafka.faults.set(0, 6);
    await all();
    kafka.faults.clear();
    expect(await all()).toEqual(keys.map(() => undefined));
    expect(new Set(kafka.accepted.keys())).toEqual(new Set([0, 1, 2, 3]));
  });

  it('delays the jobs of a removed partition and sends the others', async () => {
    expect(await pod.send(mixedJobs())).toEqual([...succeeded, ...succeeded]);
    kafka.partitions = 1;
    const outcomes = await pod.send(mixedJobs());
    expect(ofPartition(0, outcomes)).toEqual(succeeded);
    expect(ofPartition(1, outcomes).every((error) => error instanceof TargetUnreachable)).toBe(true);
    expect(await pod.send(mixedJobs())).toEqual([...succeeded, ...succeeded]);
  });

  it('also groups records without a key into one call per partition', async () => {
    const jobs = Array.from({ length: 20 }, () => pod.job(undefined));
    expect((await pod.send(jobs)).every((outcome) => outcome === undefined)).toBe(true);
    expect(new Set(kafka.requests.map(String))).toEqual(new Set(['0', '1']));
    expect(kafka.requests).toHaveLength(2);
  });

  it('does not send a batch while metadata is slow, until a single job has succeeded', async () => {
    const slow = new Pod('orders', { brokers: kafka.brokers, connect_timeout_ms: 200 });
    try {
      kafka.metadataMs = 400;
      const outcomes = await slow.send([slow.job('DO-1'), slow.job('DO-2')]);
      expect(outcomes).toEqual([expect.any(TargetUnreachable), expect.any(TargetUnreachable)]);
      let alone: Outcomes;
      do
        // Retry the send, because on a slow machine even connecting to the broker can time out.
        alone = await slow.send([slow.job('DO-1')]);
      while (alone[0] instanceof TargetUnreachable);
      expect(alone).toEqual([undefined]);
      expect(await slow.send([slow.job('DO-1'), slow.job('DO-2')])).toEqual([undefined, undefined]);
      expect([...kafka.accepted.values()].flat()).toHaveLength(3);
    } finally {
      await slow.producer.onApplicationShutdown();
    }
  });

  it('delivers again when the brokers recover after a connect timeout', async () => {
    kafka.silent = true;
    expect((await pod.send(mixedJobs())).every((error) => error instanceof TargetUnreachable)).toBe(true);
    kafka.silent = false;
    expect(await pod.send(mixedJobs())).toEqual([...succeeded, ...succeeded]);
  });

  it('reports the target as unreachable if all brokers are down', async () => {
    await kafka.close();
    const outcomes = await pod.send(mixedJobs());
    expect(outcomes.every((error) => error instanceof TargetUnreachable)).toBe(true);
  });

  it('reports the target as unreachable after the producer has stopped', async () => {
    await pod.producer.onApplicationShutdown();
    expect((await pod.send(mixedJobs())).every((error) => error instanceof TargetUnreachable)).toBe(true);
  });

  it('finishes the sends in progress during shutdown', async () => {
    const sends = [pod.send(mixedJobs()), pod.send(mixedJobs())];
    await new Promise((resolve) => setImmediate(resolve));
    const { after } = machineTimers; // extend the 1 s shutdown timeout for slow machines
    const timerSpy = jest.spyOn(machineTimers, 'after');
    timerSpy.mockImplementation((ms, callback) => after(ms === 1_000 ? 30_000 : ms, callback));
    await pod.producer.onApplicationShutdown();
    timerSpy.mockRestore();
    expect((await Promise.all(sends)).flat()).toEqual([...succeeded, ...succeeded, ...succeeded, ...succeeded]);
  });

  it('registers a single-job handler if max_in_flight is 1', () => {
    for (const max_in_flight of [1, undefined]) {
      const { target } = new Pod('orders', { brokers: kafka.brokers }, max_in_flight ?? 1);
      expect([target.max_in_flight, target.handler === undefined]).toEqual([1, false]);
    }
    expect(pod.target).toMatchObject({ max_in_flight: 20, batch_handler: expect.any(Function) });
  });
});

describe('at-most-once batches on a real broker', () => {
  const brokers = process.env['KAFKA_BROKERS']!.split(',');
  const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING });
  let admin: Admin;
  let topic: string;
  let pod: Pod;

  beforeAll(async () => {
    admin = kafka.admin();
    await admin.connect();
  });

  beforeEach(async () => {
    topic = `parts.${randomUUID().slice(0, 8)}`;
    await createTopics(admin, [topic, `${topic}.other`].map((name) => ({ topic: name, numPartitions: 4 }))); // prettier-ignore
    pod = new Pod(topic, { brokers });
  });

  afterEach(async () => {
    await pod.producer.onApplicationShutdown();
    await admin.deleteTopics({ topics: [topic, `${topic}.other`] });
  });

  afterAll(async () => {
    await admin.disconnect();
  });

  async function read(count: number): Promise<{ partition: number; key: string; value: unknown }[]> {
    const consumer = kafka.consumer({ groupId: randomUUID() });
    await consumer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    const found: { partition: number; key: string; value: unknown }[] = [];
    await new Promise<void>((resolve, reject) => {
      consumer
        .run({
          eachMessage: async ({ partition, message }) => {
            const value = JSON.parse(String(message.value)) as unknown;
            if (found.push({ partition, key: String(message.key), value }) === count) resolve();
          },
        })
        .catch(reject);
    });
    await consumer.disconnect();
    return found;
  }

  it('keeps each key in order, in the same partition as a single send', async () => {
    const keys = ['DO-1', 'DO-2', 'DO-3', 'DO-4', 'DO-5'];
    for (const key of keys) await pod.send([pod.job(key, { payload: 0 })]);
    const jobs = Array.from({ length: 60 }, (_, n) => pod.job(keys[n % 5]!, { payload: 1 + Math.floor(n / 5) }));
    for (const part of [jobs.slice(0, 20), jobs.slice(20, 40), jobs.slice(40)]) {
      expect(await pod.send(part)).toEqual(part.map(() => undefined));
    }
    const found = await read(65);
    for (const key of keys) {
      const own = found.filter((record) => record.key === key);
      expect(own.map(({ value }) => value)).toEqual(Array.from({ length: 13 }, (_, n) => n));
      expect(new Set(own.map(({ partition }) => partition)).size).toBe(1);
    }
  });

  it('spreads records without a key over the partitions', async () => {
    const jobs = Array.from({ length: 20 }, () => pod.job(undefined));
    expect(await pod.send(jobs)).toEqual(jobs.map(() => undefined));
    expect(new Set((await read(20)).map(({ partition }) => partition)).size).toBeGreaterThan(1);
  });

  it('rejects only the invalid job in a batch of twenty', async () => {
    const jobs = Array.from({ length: 20 }, (_, n) => pod.job(`DO-${n}`));
    jobs[7] = pod.job('DO-7', { payload: undefined } as unknown as Partial<Job>);
    const outcomes = await pod.send(jobs);
    expect(outcomes[7]).toBeInstanceOf(JobRejected);
    expect(outcomes.filter((outcome) => outcome === undefined)).toHaveLength(19);
    expect(await sizeOfTopic(admin, topic)).toBe(19);
  });

  it('fails only the jobs that share a partition with a record that the broker rejects', async () => {
    const large = pod.job(keyOf(2, 4), { payload: 'x'.repeat(2_000_000) });
    const jobs = [0, 1, 2, 3, 2, 1].map((partition) => pod.job(keyOf(partition, 4)));
    const outcomes = await pod.send([...jobs, large]);
    const shared = expect.any(SharedFailure);
    expect(outcomes).toEqual([undefined, undefined, shared, undefined, shared, undefined, shared]);
    expect(await sizeOfTopic(admin, topic)).toBe(4);
  });

  it('delays only the jobs of a missing topic, and does not create the topic', async () => {
    const missing = `${topic}.missing`;
    const settings = () => ({ topic_names: { [OTHER]: missing } });
    const other = new Pod(topic, { brokers, settings });
    try {
      const jobs = [CODE, OTHER, CODE, OTHER].map((code, n) => other.job(`DO-${n}`, { code }));
      const unreachable = expect.any(TargetUnreachable);
      expect(await other.send(jobs)).toEqual([undefined, unreachable, undefined, unreachable]);
      expect(await other.send(jobs)).toEqual([undefined, unreachable, undefined, unreachable]);
      expect(await admin.listTopics()).not.toContain(missing);
    } finally {
      await other.producer.onApplicationShutdown();
    }
  });

  it('sends to one topic at a time if the jobs of a key go to two topics', async () => {
    const settings = () => ({ topic_names: { [OTHER]: `${topic}.other` } });
    const other = new Pod(topic, { brokers, settings });
    try {
      const jobs = [CODE, CODE, OTHER, CODE].map((code) => other.job('DO-1', { code }));
      const held = expect.any(JobHeldBack);
      expect(await other.send([...jobs, other.job('DO-2', { code: OTHER })])).toEqual([
        undefined,
        undefined,
        held,
        held,
        undefined,
      ]);
      expect(await other.send(jobs.slice(2))).toEqual([undefined, held]);
    } finally {
      await other.producer.onApplicationShutdown();
    }
  });

  it('holds back the jobs that follow an invalid job of the same key', async () => {
    const invalid = pod.job('DO-1', { payload: undefined } as unknown as Partial<Job>);
    const outcomes = await pod.send([invalid, pod.job('DO-1'), pod.job('DO-2')]);
    expect(outcomes).toEqual([expect.any(JobRejected), expect.any(JobHeldBack), undefined]);
  });
});
