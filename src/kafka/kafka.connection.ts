/**
 * One kafkajs client with its one producer, for one topic, from the first connect to the end. Every call that can hang
 * has a deadline of our own. Never retries, never creates a topic, and never disconnects while a send is under way.
 */
import { kafkajs, type Producer, type RecordMetadata } from './kafkajs.js';
import { machineTimers } from '../common/ports/clock.js';
import { clientAccess } from './access.js';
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
import { assertCovers, groupBy, toMessages, type KafkaParcel, type KafkaSent } from './parcels.js';
import { createPartitioner, placeIn, PartitionsQuestion, type Place } from './partitions.js';
import { ProduceWatch, type WatchedSend } from './produce_watch.js';

const ALL_REPLICAS = -1;
/** How long after the client's own timeout ours comes, for a request that the client fails to end. */
export const DEADLINE_GRACE_MS = 500;
const METADATA_MAX_AGE_MS = 300_000;
/** After a standstill, timers fire before the answers are read that came meanwhile. */
const LAST_LOOK_MS = 100;

/**
 * If the client retried, a send over several partitions could resolve although one was never written, and a record that
 * may have arrived would be sent again. All values are given because the client's defaults change with NODE_ENV.
 */
const NO_RETRIES = { retries: 0, initialRetryTime: 100, maxRetryTime: 1_000, factor: 0.2, multiplier: 2 };

export class KafkaConnection {
  private readonly watch = new ProduceWatch();
  private readonly producer: Producer;
  private connecting: Promise<void> | undefined;
  private connected = false;
  /** How many calls need the connection open. */
  private users = 0;
  private closed = false;
  private whenIdle: (() => void) | undefined;

  /**
   * `nth`: the broker of the list to begin with. Each connection begins with the next one, so that a broker which
   * accepts connections and stays silent is not always asked first.
   */
  constructor(
    private readonly config: KafkaConfig,
    nth = 0,
  ) {
    const { brokers } = config;
    const { Kafka, logLevel } = kafkajs();
    const kafka = new Kafka({
      clientId: config.client_id,
      brokers: brokers.map((_, index) => brokers[(nth + index) % brokers.length]!),
      connectionTimeout: config.connect_timeout_ms,
      authenticationTimeout: config.connect_timeout_ms,
      requestTimeout: config.request_timeout_ms,
      enforceRequestTimeout: true,
      logLevel: logLevel.NOTHING, // every failure is stored with its job
      retry: NO_RETRIES,
      socketFactory: this.watch.socketFactory,
      ...clientAccess(config, config.connect_timeout_ms),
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
   * One call of the client for all records, after a wait of `connect_ms` at most for the connection. Throws
   * `KafkaSendFailure`, which applies to all of them.
   */
  send(parcel: KafkaParcel, connect_ms = this.config.connect_timeout_ms): Promise<RecordMetadata[]> {
    return this.inUse(() => this.sendWatched(parcel, connect_ms));
  }

  /** Keeps the connection open until `work` has ended, also when `close` is called meanwhile. */
  async inUse<T>(work: () => Promise<T>): Promise<T> {
    this.users++;
    try {
      return await work();
    } finally {
      this.users--;
      if (this.users === 0) this.whenIdle?.();
    }
  }

  /**
   * Groups records by partition, in the order given. Records that cannot be placed come back with their failure.
   * Takes `connect_ms` at most and leaves the client connected, so that with the send after it the time is that of a
   * plain send.
   */
  async parcels(records: readonly KafkaRecord[], connect_ms = this.config.connect_timeout_ms): Promise<KafkaSent[]> {
    const ask = async (): Promise<Place | KafkaSendFailure> => {
      await this.connect(connect_ms);
      return this.placesOf(records[0]!.topic);
    };
    try {
      const place = await rejectOnTimeout(machineTimers, connect_ms, ask(), kafkaTimeout('Kafka partitions'));
      if (place instanceof KafkaSendFailure) return [{ records, failure: place }];
      return [...groupBy(records, place)].map(([partition, group]) => ({ records: group, partition }));
    } catch (error) {
      return [{ records, failure: new KafkaSendFailure('connect', error) }];
    }
  }

  private async placesOf(topic: string): Promise<Place | KafkaSendFailure> {
    const question = new PartitionsQuestion();
    const asked = this.producer.send({ topic, messages: [question] });
    const failure = await asked.then(
      () => new Error('the client placed no record'),
      (error: unknown) => error,
    );
    return question.partitions ? placeIn(topic, question.partitions) : this.unsent(failure, topic);
  }

  /** Nothing was written: the client's error is about its question for the topic's partitions. */
  private unsent(error: unknown, topic: string, facts: KafkaSendFacts = {}): KafkaSendFailure {
    const missing = isTopicMissing(error) && new KafkaTopicMissing(topic, this.config.brokers[0]!, error);
    return new KafkaSendFailure('send', missing || error, facts);
  }

  private async sendWatched({ records, partition }: KafkaParcel, connect_ms: number): Promise<RecordMetadata[]> {
    let phase = (): KafkaPhase => 'connect';
    let begun = 0;
    const watched = this.watch.begin(records[0]!);
    try {
      await this.connect(connect_ms);
      phase = () => watched.phase;
      begun = machineTimers.monotonic();
      const { request_timeout_ms } = this.config;
      const sent = this.producer.send({
        acks: ALL_REPLICAS,
        timeout: Math.ceil(request_timeout_ms * 0.8), // the broker gives up, and says so, before the client does
        topic: records[0]!.topic,
        messages: toMessages(records, partition),
      });
      const answer = await rejectOnTimeout(
        machineTimers,
        request_timeout_ms + DEADLINE_GRACE_MS,
        sent,
        kafkaTimeout('Kafka send'),
      );
      assertCovers(answer, records[0]!.topic);
      return answer;
    } catch (error) {
      const spread = partition === undefined && records.length > 1;
      if (
        !spread &&
        watched.phase !== 'send' &&
        isRequestTimeout(error) &&
        (await this.isTakenAfterAll(watched, begun))
      )
        return [];
      const facts = spread ? {} : { code: this.watch.codeOf(watched), appended: watched.appended };
      if (phase() === 'send') throw this.unsent(error, records[0]!.topic, { spread, ...facts });
      throw new KafkaSendFailure(phase(), error, { spread, ...facts });
    } finally {
      this.watch.end(watched);
    }
  }

  /**
   * The client waits by the wall clock, which may jump, or go on while this process stands still. Then the broker has all
   * its time left to answer: an unknown end makes an at-most-once row DEAD.
   */
  private async isTakenAfterAll(send: WatchedSend, begun: number): Promise<boolean> {
    const left_ms = begun + this.config.request_timeout_ms - machineTimers.monotonic();
    await withTimeout(machineTimers, Math.max(left_ms, LAST_LOOK_MS), this.watch.answer(send));
    return this.watch.codeOf(send) === 0;
  }

  /** Ends the connection after the sends under way have ended. Never throws. */
  async close(): Promise<void> {
    this.closed = true;
    if (this.users > 0) await new Promise<void>((resolve) => (this.whenIdle = resolve));
    this.watch.close();
    // `disconnect` can hang on a request that nobody answers, and then closes no socket.
    await rejectOnTimeout(
      machineTimers,
      this.config.connect_timeout_ms,
      this.producer.disconnect(),
      kafkaTimeout('Kafka disconnect'),
    ).catch(() => undefined);
    this.watch.destroySockets();
  }

  /** Ends the sends under way now. One that has written something ends as unknown. */
  destroy(): void {
    this.watch.close();
    this.watch.destroySockets(new Error('the connection is closed'));
  }

  private async connect(ms: number): Promise<void> {
    if (this.connected) return;
    this.connecting ??= this.connectToAny();
    await rejectOnTimeout(machineTimers, ms, this.connecting, kafkaTimeout('Kafka connect'));
    this.connected = true;
  }

  /**
   * The client turns to its next broker only when it is told to connect again, and waits for a silent one longer than
   * we do. So each broker gets half of the time that is left, and the last one all of it. No record is sent before this
   * ends, so trying again cannot send one twice.
   */
  private async connectToAny(): Promise<void> {
    let left_ms = this.config.connect_timeout_ms;
    for (let left = this.config.brokers.length; ; left--) {
      left_ms /= 2;
      const giveUp = (): void => this.watch.destroySockets(new Error('no answer in time'));
      const timer = left > 1 ? machineTimers.after(left_ms, giveUp) : undefined;
      try {
        return await this.producer.connect();
      } catch (error) {
        if (left <= 1 || this.closed || isLoginFailure(error)) throw error;
      } finally {
        timer?.cancel();
      }
    }
  }
}
