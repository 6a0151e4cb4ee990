/**
 * One kafkajs client and producer for one topic. Every call that can hang gets an additional timeout. The connection
 * never retries a send, never creates a topic, and does not disconnect during a send.
 */
import { kafkajs, type Producer, type RecordMetadata } from './kafkajs_loader.js';
import { machineTimers } from '../common/ports/clock.js';
import { toClientSecurity } from './connection_settings.js';
import { rejectOnTimeout, withTimeout } from '../common/async/timeout.js';
import {
  kafkaTimeout,
  isLoginFailure,
  isRequestTimeout,
  isTopicMissing,
  KafkaSendFailure,
  KafkaTopicMissing,
  type KafkaPhase,
  type KafkaSendFacts,
} from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';
import type { KafkaConfig } from './kafka.options.js';
import { assertAcknowledged, groupBy, toMessages, type KafkaParcel, type KafkaSent } from './record_batches.js';
import { createPartitioner, createRecordPartitioner, MetadataProbe, type RecordPartitioner } from './partitioner.js';
import { ProduceTracker, type TrackedSend } from './produce_request_tracker.js';

const ALL_REPLICAS = -1;
/** Our timeout fires this long after the kafkajs timeout, in case kafkajs fails to end the request. */
export const DEADLINE_GRACE_MS = 500;
const METADATA_MAX_AGE_MS = 300_000;
/**
 * Minimum time to keep waiting for the broker's response after kafkajs has timed out. If this process stalled, the
 * response may already be in the socket's buffer, because Node runs timers before it reads from sockets.
 */
const MIN_RESPONSE_WAIT_MS = 100;

/**
 * Disables kafkajs retries, for two reasons. A retry could duplicate a record that has already arrived. And with
 * retries, a send to several partitions can succeed although one partition was never written.
 *
 * All values are explicit because the kafkajs defaults depend on NODE_ENV.
 */
const NO_RETRIES = { retries: 0, initialRetryTime: 100, maxRetryTime: 1_000, factor: 0.2, multiplier: 2 };

export class KafkaConnection {
  private readonly tracker = new ProduceTracker();
  private readonly producer: Producer;
  private connecting: Promise<void> | undefined;
  private connected = false;
  /** The connection stays open while this is above zero. */
  private activeCalls = 0;
  private closed = false;
  private whenIdle: (() => void) | undefined;

  /**
   * `firstBroker` is the index of the broker to try first. Callers rotate it, so that a broker that accepts connections
   * but never responds is not always tried first.
   */
  constructor(
    private readonly config: KafkaConfig,
    firstBroker = 0,
  ) {
    const { brokers } = config;
    const { Kafka, logLevel } = kafkajs();
    const kafka = new Kafka({
      clientId: config.client_id,
      brokers: brokers.map((_, index) => brokers[(firstBroker + index) % brokers.length]!),
      connectionTimeout: config.connect_timeout_ms,
      authenticationTimeout: config.connect_timeout_ms,
      requestTimeout: config.request_timeout_ms,
      enforceRequestTimeout: true,
      logLevel: logLevel.NOTHING, // no kafkajs logs are needed, because each error is stored in the failed job
      retry: NO_RETRIES,
      socketFactory: this.tracker.socketFactory,
      ...toClientSecurity(config, config.connect_timeout_ms),
    });
    this.producer = kafka.producer({
      createPartitioner,
      allowAutoTopicCreation: false,
      idempotent: false,
      metadataMaxAge: METADATA_MAX_AGE_MS,
      retry: NO_RETRIES,
    });
  }

  /**
   * Sends all records in one kafkajs call, after waiting up to `connect_ms` for the connection. Throws a
   * `KafkaSendFailure` that applies to all of the records.
   */
  send(batch: KafkaParcel, connect_ms = this.config.connect_timeout_ms): Promise<RecordMetadata[]> {
    return this.keepOpenDuring(() => this.sendTracked(batch, connect_ms));
  }

  /** Keeps the connection open until `work` settles, even if `close` is called meanwhile. */
  async keepOpenDuring<T>(work: () => Promise<T>): Promise<T> {
    this.activeCalls++;
    try {
      return await work();
    } finally {
      this.activeCalls--;
      if (this.activeCalls === 0) this.whenIdle?.();
    }
  }

  /**
   * Groups records by Kafka partition, keeping their order. If the topic's metadata is unavailable, returns all records
   * in one group, together with the failure.
   *
   * This takes at most `connect_ms`, which the time limit of a `send` already includes. The client stays connected, so
   * the next `send` does not spend that time again.
   */
  async groupByPartition(
    records: readonly KafkaRecord[],
    connect_ms = this.config.connect_timeout_ms,
  ): Promise<KafkaSent[]> {
    const connectAndLoad = async (): Promise<RecordPartitioner | KafkaSendFailure> => {
      await this.connect(connect_ms);
      return this.loadPartitioner(records[0]!.topic);
    };
    try {
      const partitioner = await rejectOnTimeout(
        machineTimers,
        connect_ms,
        connectAndLoad(),
        kafkaTimeout('Kafka partitions'),
      );
      if (partitioner instanceof KafkaSendFailure) return [{ records, failure: partitioner }];
      return [...groupBy(records, partitioner)].map(([partition, group]) => ({ records: group, partition }));
    } catch (error) {
      return [{ records, failure: new KafkaSendFailure('connect', error) }];
    }
  }

  private async loadPartitioner(topic: string): Promise<RecordPartitioner | KafkaSendFailure> {
    const probe = new MetadataProbe();
    const sending = this.producer.send({ topic, messages: [probe] });
    const failure = await sending.then(
      () => new Error('kafkajs did not call the partitioner, so the partitions are unknown'),
      (error: unknown) => error,
    );
    return probe.partitions ? createRecordPartitioner(topic, probe.partitions) : this.toUnsentFailure(failure, topic);
  }

  /** Wraps an error of the metadata request, which happens before any record is written. */
  private toUnsentFailure(error: unknown, topic: string, facts: KafkaSendFacts = {}): KafkaSendFailure {
    const missing = isTopicMissing(error) && new KafkaTopicMissing(topic, this.config.brokers[0]!, error);
    return new KafkaSendFailure('send', missing || error, facts);
  }

  private async sendTracked({ records, partition }: KafkaParcel, connect_ms: number): Promise<RecordMetadata[]> {
    let phase = (): KafkaPhase => 'connect';
    let startedAt = 0;
    const tracked = this.tracker.begin(records[0]!);
    try {
      await this.connect(connect_ms);
      phase = () => tracked.phase;
      startedAt = machineTimers.monotonic();
      const { request_timeout_ms } = this.config;
      const sent = this.producer.send({
        acks: ALL_REPLICAS,
        timeout: Math.ceil(request_timeout_ms * 0.8), // so that the broker reports a timeout before kafkajs does
        topic: records[0]!.topic,
        messages: toMessages(records, partition),
      });
      const response = await rejectOnTimeout(
        machineTimers,
        request_timeout_ms + DEADLINE_GRACE_MS,
        sent,
        kafkaTimeout('Kafka send'),
      );
      assertAcknowledged(response, records[0]!.topic);
      return response;
    } catch (error) {
      const spread = partition === undefined && records.length > 1;
      if (
        !spread &&
        tracked.phase !== 'send' &&
        isRequestTimeout(error) &&
        (await this.isAcknowledgedLate(tracked, startedAt))
      )
        return [];
      const facts = spread ? {} : { code: this.tracker.codeOf(tracked), appended: tracked.appended };
      if (phase() === 'send') throw this.toUnsentFailure(error, records[0]!.topic, { spread, ...facts });
      throw new KafkaSendFailure(phase(), error, { spread, ...facts });
    } finally {
      this.tracker.end(tracked);
    }
  }

  /**
   * Keeps waiting for the broker's response after kafkajs has timed out. Returns whether the broker acknowledged the
   * records.
   *
   * kafkajs can time out too early, because it measures with the wall clock. That clock can jump, and it keeps running
   * while this process is stalled. So this method waits until the request timeout has really passed. Giving up early
   * would leave the outcome unknown, and an at-most-once job would become DEAD.
   */
  private async isAcknowledgedLate(send: TrackedSend, startedAt: number): Promise<boolean> {
    const left_ms = startedAt + this.config.request_timeout_ms - machineTimers.monotonic();
    await withTimeout(machineTimers, Math.max(left_ms, MIN_RESPONSE_WAIT_MS), this.tracker.waitForResponse(send));
    return this.tracker.codeOf(send) === 0;
  }

  /** Disconnects after the sends in progress have finished. Never throws. */
  async close(): Promise<void> {
    this.closed = true;
    if (this.activeCalls > 0) await new Promise<void>((resolve) => (this.whenIdle = resolve));
    this.tracker.close();
    // `disconnect` can hang on a request that gets no response, and then leaves the sockets open.
    await rejectOnTimeout(
      machineTimers,
      this.config.connect_timeout_ms,
      this.producer.disconnect(),
      kafkaTimeout('Kafka disconnect'),
    ).catch(() => undefined);
    this.tracker.destroySockets();
  }

  /** Aborts the sends in progress. A send that has already written to a socket gets an unknown outcome. */
  destroy(): void {
    this.tracker.close();
    this.tracker.destroySockets(new Error('the connection is closed'));
  }

  private async connect(ms: number): Promise<void> {
    if (this.connected) return;
    this.connecting ??= this.connectToAny();
    await rejectOnTimeout(machineTimers, ms, this.connecting, kafkaTimeout('Kafka connect'));
    this.connected = true;
  }

  /**
   * Tries the brokers one after another until one connects. kafkajs tries only one broker per `connect` call, and an
   * unresponsive broker would use up the whole connect timeout. So this method waits for each broker for half of the
   * remaining time, and for the last broker for all of it.
   *
   * These retries cannot cause duplicates, because no record is sent before the client is connected.
   */
  private async connectToAny(): Promise<void> {
    let left_ms = this.config.connect_timeout_ms;
    for (let brokersLeft = this.config.brokers.length; ; brokersLeft--) {
      left_ms /= 2;
      const giveUp = (): void => this.tracker.destroySockets(new Error('the broker did not respond in time'));
      const timer = brokersLeft > 1 ? machineTimers.after(left_ms, giveUp) : undefined;
      try {
        return await this.producer.connect();
      } catch (error) {
        if (brokersLeft <= 1 || this.closed || isLoginFailure(error)) throw error;
      } finally {
        timer?.cancel();
      }
    }
  }
}
