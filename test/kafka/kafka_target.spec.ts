import { afterAll, beforeAll, beforeEach, afterEach, describe, expect, it, jest } from '@jest/globals';
import type { Admin, KafkaMessage } from 'kafkajs';
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { createServer, Socket, type AddressInfo, type Server } from 'node:net';
import { startKafka } from '../../scripts/local_servers/kafka/start_dedicated_broker.js';
import type { KafkaHandle } from '../../scripts/local_servers/kafka/kafka.types.js';
import { machineTimers } from '../../src/common/ports/clock.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';
import type { BatchAnswer, Job, JobContext } from '../../src/jobs/jobs.types.js';
import { JobTargetsRegistry } from '../../src/jobs/targets/job_targets.registry.js';
import { JobRejected, TargetOutcomeUnknown, TargetUnreachable } from '../../src/jobs/targets/target_errors.js';
import type { KafkaModuleOptions, KafkaSettings } from '../../src/kafka/kafka.options.js';
import { createTopics, sizeOfTopic } from '../../scripts/local_servers/kafka/kafka_topics.js';

// kafkajs reads NODE_ENV on import and has different defaults for "test". Use the production defaults.
process.env['NODE_ENV'] = 'production';
const { Kafka, logLevel } = await import('kafkajs');
const { resolveKafkaOptions } = await import('../../src/kafka/kafka.options.js');
const { KafkaProducer } = await import('../../src/kafka/kafka.producer.js');
const { KafkaTargets } = await import('../../src/kafka/kafka.target.js');

const context: JobContext = {
  signal: new AbortController().signal,
  attempt: 1,
  progress: () => undefined,
  complete: () => Promise.reject(new Error('not used')),
};
const PRODUCE = 0;

function jobOf(target: string, change: Partial<Job> = {}): Job {
  const id = randomUUID().replaceAll('-', '').slice(0, 24);
  const content = { id, target, code: 'order_changed', key: 'DO-1', version: 1, payload: { id }, dedupe_key: id };
  return { ...content, headers: {}, attempts: 0, crashes: 0, created_at: new Date(0), ...change };
}

/** The Kafka parts of a pod: the real registry, targets and producer. */
class Pod {
  readonly registry = new JobTargetsRegistry(JOBS_DEFAULTS);
  readonly producer: InstanceType<typeof KafkaProducer>;

  constructor(options: KafkaModuleOptions) {
    const config = resolveKafkaOptions({ connect_timeout_ms: 6_000, request_timeout_ms: 5_000, ...options }, {});
    this.producer = new KafkaProducer(config);
    new KafkaTargets(config, this.producer, this.registry).onModuleInit();
  }

  async run(job: Job): Promise<unknown> {
    return this.registry.require(job.target).handler!(job, context);
  }

  async runBatch(jobs: readonly Job[]): Promise<BatchAnswer> {
    return this.registry.require(jobs[0]!.target).batch_handler!(jobs, context);
  }
}

const failureOf = async (run: Promise<unknown>): Promise<unknown> =>
  run.then(
    () => 'success',
    (error: unknown) => error,
  );

describe('kafka:<topic> targets', () => {
  let broker: KafkaHandle;
  let admin: Admin;
  let topic: string;
  let pods: Pod[];
  let onProduce: () => void;
  const nativeWrite = Socket.prototype.write;

  const kafka = () => new Kafka({ brokers: [broker.brokers], logLevel: logLevel.NOTHING });
  const openPod = (options: KafkaModuleOptions = {}): Pod => {
    const target_topics = `${topic},${topic}.all:at_least_once`;
    const pod = new Pod({ brokers: [broker.brokers], target_topics, ...options });
    pods.push(pod);
    return pod;
  };
  const singleJob = (change?: Partial<Job>): Job => jobOf(`kafka:${topic}`, change);
  const batchJob = (change?: Partial<Job>): Job => jobOf(`kafka:${topic}.all`, change);

  async function useBroker(): Promise<void> {
    admin = kafka().admin();
    await admin.connect();
  }

  const create = (...names: string[]) =>
    createTopics(
      admin,
      names.map((name) => ({ topic: name, numPartitions: 4 })),
    );

  const sizeOf = (name: string): Promise<number> => sizeOfTopic(admin, name);

  async function read(name: string, count: number) {
    const consumer = kafka().consumer({ groupId: randomUUID() });
    await consumer.connect();
    await consumer.subscribe({ topic: name, fromBeginning: true });
    const found: { key: string | undefined; value: string | undefined; headers: Record<string, string> }[] = [];
    await new Promise<void>((resolve, reject) => {
      const eachMessage = async ({ message }: { message: KafkaMessage }): Promise<void> => {
        const headers = Object.entries(message.headers ?? {}).map(([name, value]) => [name, String(value)]);
        const record = { key: message.key?.toString(), value: message.value?.toString() };
        if (found.push({ ...record, headers: Object.fromEntries(headers) as Record<string, string> }) === count) {
          resolve();
        }
      };
      consumer.run({ eachMessage }).catch(reject);
    });
    await consumer.disconnect();
    return found;
  }

  /** Resolves when this process writes a produce request to a socket. */
  const produceWritten = (): Promise<void> => new Promise((resolve) => (onProduce = resolve));

  /**
   * Patches `Socket.write` so that it calls `onProduce` for each produce request. Call this before each test, because a
   * connection keeps the `write` function that it had when it opened.
   */
  function watchWrites(): void {
    onProduce = () => undefined;
    Socket.prototype.write = function (this: Socket, ...args: unknown[]) {
      const [request] = args;
      if (Buffer.isBuffer(request) && request.length > 12 && request.readInt16BE(4) === PRODUCE) onProduce();
      return (nativeWrite as (...given: unknown[]) => boolean).apply(this, args);
    } as Socket['write'];
  }

  /** Repeats a send until it succeeds. A restarted broker rejects sends for a moment while it loads its partitions. */
  async function untilDelivered(pod: Pod, deadlineMs = 60_000): Promise<void> {
    const end = performance.now() + deadlineMs;
    for (;;) {
      const failure = await failureOf(pod.run(singleJob()));
      if (!(failure instanceof Error)) return;
      expect(failure).toBeInstanceOf(TargetUnreachable);
      if (performance.now() > end) throw failure;
      await delay(50);
    }
  }

  beforeAll(async () => {
    broker = await startKafka();
    await useBroker();
  });

  beforeEach(async () => {
    topic = `orders.${randomUUID().slice(0, 8)}`;
    pods = [];
    watchWrites();
    await create(topic, `${topic}.all`);
  });

  afterEach(async () => {
    Socket.prototype.write = nativeWrite;
    for (const pod of pods) await pod.producer.onApplicationShutdown();
  });

  afterAll(async () => {
    await admin.disconnect();
    await broker.remove();
  });

  it('deliver payload, key, event_id and trace', async () => {
    const trace_id = '4bf92f3577b34da6a3ce929d0e0e4736';
    const traceparent = `00-${trace_id}-00f067aa0ba902b7-01`;
    const job = singleJob({ trace_id, traceparent, headers: { shop: '7' } });
    await openPod().run(job);
    const headers = { event_id: job.id, shop: '7', trace_id, traceparent };
    expect(await read(topic, 1)).toEqual([{ key: 'DO-1', value: JSON.stringify(job.payload), headers }]);
  });

  it('deliver a batch at least once in one produce request, keys in order', async () => {
    const jobs = Array.from({ length: 100 }, (_, version) => batchJob({ key: `DO-${version % 3}`, payload: version }));
    const pod = openPod();
    await pod.runBatch(jobs.slice(0, 1));
    let requests = 0;
    onProduce = () => requests++;
    await pod.runBatch(jobs.slice(1));
    expect(requests).toBe(1);
    const values = (await read(`${topic}.all`, 100)).filter(({ key }) => key === 'DO-1').map(({ value }) => value);
    expect(values).toEqual(Array.from({ length: 33 }, (_, index) => String(index * 3 + 1)));
  });

  it('apply a topic override from the settings only to declared events', async () => {
    const elsewhere = `${topic}.moved`;
    await create(elsewhere);
    const topics = [{ event: 'order_changed', default_topic: topic, topic_name: 'not.used' }];
    const settings = (): KafkaSettings => ({ topic_names: { order_changed: elsewhere, other: 'not.used' } });
    const pod = openPod({ topics, settings });
    await pod.run(singleJob());
    await pod.run(singleJob({ code: 'other' }));
    expect([await sizeOf(topic), await sizeOf(elsewhere)]).toEqual([1, 1]);
  });

  it('respect the enabled flag in the options and in the settings', async () => {
    let enabled = false;
    const pod = openPod({ settings: async () => ({ enabled }) });
    expect(await failureOf(pod.run(singleJob()))).toEqual(new TargetUnreachable('Kafka is disabled in the settings'));
    enabled = true;
    await pod.run(singleJob());
    expect(await failureOf(openPod({ enabled: false }).run(singleJob()))).toBeInstanceOf(TargetUnreachable);
    expect(await sizeOf(topic)).toBe(1);
  });

  it('wait while the settings contain an invalid topic name, and report it', async () => {
    const topics = [{ event: 'order_changed', default_topic: topic }];
    const pod = openPod({ topics, settings: () => ({ topic_names: { order_changed: 'orders v2' } }) });
    const wrong = {
      name: 'TargetUnreachable',
      message: expect.stringMatching(/topic_names\.order_changed: .*"orders v2"/),
    };
    expect(await failureOf(pod.run(singleJob()))).toMatchObject(wrong);
    expect(await pod.runBatch([batchJob(), batchJob({ code: 'other', key: 'DO-2' })])).toMatchObject([
      wrong,
      undefined,
    ]);
  });

  it('wait while the settings cannot be read', async () => {
    const pod = openPod({ settings: () => Promise.reject(new Error('no database')) });
    expect(await failureOf(pod.run(singleJob()))).toBeInstanceOf(TargetUnreachable);
  });

  it('wait while no brokers are configured', async () => {
    expect(await failureOf(openPod({ brokers: [] }).run(singleJob()))).toBeInstanceOf(TargetUnreachable);
  });

  it('wait for a missing topic without creating it or affecting other topics', async () => {
    const missing = `${topic}.missing`;
    const pod = openPod({ target_topics: `${topic},${missing}` });
    expect(await failureOf(pod.run(jobOf(`kafka:${missing}`)))).toBeInstanceOf(TargetUnreachable);
    expect(await admin.listTopics()).not.toContain(missing);
    await pod.run(singleJob());
    expect(await sizeOf(topic)).toBe(1);
  });

  it('keep delivering to other topics after a topic is deleted', async () => {
    const pod = openPod();
    await pod.runBatch([batchJob()]);
    await admin.deleteTopics({ topics: [`${topic}.all`] });
    expect(await failureOf(pod.runBatch([batchJob()]))).toBeInstanceOf(TargetUnreachable);
    await pod.run(singleJob());
    expect(await sizeOf(topic)).toBe(1);
  });

  it("fail the whole batch with the broker's error if one message is too large", async () => {
    const large = 'x'.repeat(2_000_000);
    const pod = openPod();
    const refusal = { type: 'MESSAGE_TOO_LARGE' };
    expect(await failureOf(pod.run(singleJob({ payload: large })))).toMatchObject(refusal);
    expect(await failureOf(pod.runBatch([batchJob({ payload: large }), batchJob()]))).toMatchObject(refusal);
    expect(await sizeOf(`${topic}.all`)).toBe(0);
  });

  it('reject an empty payload permanently and deliver the rest of the batch', async () => {
    const empty = { payload: undefined } as unknown as Partial<Job>;
    const pod = openPod();
    expect(await failureOf(pod.run(singleJob(empty)))).toBeInstanceOf(JobRejected);
    const results = await pod.runBatch([batchJob(empty), batchJob()]);
    expect(results).toEqual([expect.any(JobRejected), undefined]);
    expect(await sizeOf(`${topic}.all`)).toBe(1);
  });

  it('report an unknown outcome for a frozen broker, which appends the record when it resumes', async () => {
    const pod = openPod();
    await pod.run(singleJob());
    broker.freeze();
    const failure = await failureOf(pod.run(singleJob()));
    broker.thaw();
    expect(failure).toBeInstanceOf(TargetOutcomeUnknown);
    expect(failure).toMatchObject({ target_up: false });
    await pod.run(singleJob());
    expect(await sizeOf(topic)).toBe(3);
  });

  it('report "not sent" if the broker froze before the connect', async () => {
    const pod = openPod();
    broker.freeze();
    const failure = await failureOf(pod.run(singleJob()));
    broker.thaw();
    expect(failure).toBeInstanceOf(TargetUnreachable);
  });

  it('cannot reach a stopped broker, and deliver again after its restart', async () => {
    const pod = openPod();
    await pod.run(singleJob());
    await admin.disconnect();
    await broker.stop();
    expect(await failureOf(pod.run(singleJob()))).toBeInstanceOf(TargetUnreachable);
    expect(await failureOf(pod.run(singleJob()))).toBeInstanceOf(TargetUnreachable);
    await broker.restart();
    await useBroker();
    await untilDelivered(pod);
    expect(await sizeOf(topic)).toBe(2);
  });

  it('report an unknown outcome if the broker crashes after the write and the reconnect fails', async () => {
    const pod = openPod();
    await pod.run(singleJob());
    await admin.disconnect();
    broker.freeze();
    const written = produceWritten();
    const failure = failureOf(pod.run(singleJob()));
    await written;
    process.kill(broker.pid, 'SIGKILL');
    expect(await failure).toBeInstanceOf(TargetOutcomeUnknown);
    await broker.restart();
    await useBroker();
    await untilDelivered(pod);
  });

  it('connect to the second broker if the first is down', async () => {
    const dead = await listen();
    const { port } = dead.address() as AddressInfo;
    await new Promise((resolve) => dead.close(resolve));
    for (const brokers of [
      [`127.0.0.1:${port}`, broker.brokers],
      [broker.brokers, `127.0.0.1:${port}`],
    ]) {
      await openPod({ brokers }).run(singleJob());
    }
    expect(await sizeOf(topic)).toBe(2);
  });

  it('time out a connect that gets no response', async () => {
    const silent = await listen();
    const { port } = silent.address() as AddressInfo;
    const pod = openPod({ brokers: [`127.0.0.1:${port}`], connect_timeout_ms: 200 });
    expect(await failureOf(pod.run(singleJob()))).toBeInstanceOf(TargetUnreachable);
    await pod.producer.onApplicationShutdown();
    await new Promise((resolve) => silent.close(resolve));
  });

  it('refuse to start if the timeouts exceed the timeout of the lane', () => {
    expect(() => openPod({ connect_timeout_ms: 3_000, request_timeout_ms: 10_501 })).toThrow(
      /kafka.request_timeout_ms: .*\(15000\), got 15001/s,
    );
  });

  it('finish the sends in progress during shutdown, and send nothing afterwards', async () => {
    const pod = openPod();
    const written = produceWritten();
    const sends = [1, 2, 3].map(() => pod.run(singleJob()));
    await written;
    const { after } = machineTimers; // extend the 1 s shutdown timeout for slow machines
    const timerSpy = jest.spyOn(machineTimers, 'after');
    timerSpy.mockImplementation((ms, callback) => after(ms === 1_000 ? 30_000 : ms, callback));
    await pod.producer.onApplicationShutdown();
    timerSpy.mockRestore();
    await Promise.all(sends);
    expect(await sizeOf(topic)).toBe(3);
    expect(await failureOf(pod.run(singleJob()))).toBeInstanceOf(TargetUnreachable);
  });
});

async function listen(): Promise<Server> {
  const server = createServer((socket) => socket.resume());
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return server;
}
