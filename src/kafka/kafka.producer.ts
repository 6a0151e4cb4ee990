/**
 * The pod's Kafka producer. It keeps one kafkajs client per topic. A shared client would request metadata for all its
 * topics at once, so one missing or unauthorized topic would make the sends to all other topics fail.
 *
 * Each client connects on its first send. The producer replaces a client after a failure that may have broken the
 * connection.
 *
 * At shutdown, the producer disconnects after all `onModuleDestroy` hooks, so the job workers have already stopped. A
 * later send fails as "not sent" and never makes a job DEAD.
 */
import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import type { RecordMetadata } from './kafkajs_loader.js';
import { machineTimers } from '../common/ports/clock.js';
import { isSameAccess, type KafkaAccess } from './connection_settings.js';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { KafkaConnection } from './kafka.connection.js';
import { kafkaTimeout, isLoginFailure, KafkaSendFailure, classifyKafkaFailure } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';
import { KAFKA_CONFIG, type KafkaConfig } from './kafka.options.js';
import { groupBy, type KafkaParcel, type KafkaSent } from './record_batches.js';

/** Timeout for disconnecting at shutdown, so that an unresponsive broker cannot delay the exit. */
const SHUTDOWN_MS = 1_000;
/**
 * Delays before the first and second retry of a send. A send is retried only if it certainly wrote nothing.
 *
 * The second retry helps after a partition leader election: this client may know the new leader slightly before that
 * broker knows its new role.
 */
const RETRY_DELAYS_MS = [0, 250];

/** Sends records to Kafka for the `kafka:<topic>` targets. Direct calls bypass the outbox and its guarantees. */
@Injectable()
export class KafkaProducer implements OnApplicationShutdown {
  /** The open connection of each topic. */
  private readonly connections = new Map<string, KafkaConnection>();
  private readonly closing = new Map<KafkaConnection, Promise<void>>();
  private stopped = false;
  /** For each topic, the index of the broker that its next connection tries first. */
  private readonly nextBrokers = new Map<string, number>();
  private access: KafkaAccess;

  constructor(@Inject(KAFKA_CONFIG) private readonly config: KafkaConfig) {
    this.access = config;
  }

  /**
   * Sets the brokers, TLS and SASL for later sends. If these settings have changed, each open connection closes when
   * its current sends have finished.
   */
  reachBy(access: KafkaAccess): void {
    const same = isSameAccess(access, this.access);
    this.access = access;
    if (!same) this.retireAll();
  }

  /** Sends the records in concurrent calls, one per topic. Throws the first `KafkaSendFailure`. */
  async send(records: readonly KafkaRecord[]): Promise<RecordMetadata[]> {
    const sends = [...groupBy(records, ({ topic }) => topic)].map(([topic, list]) =>
      this.runWithRetries(topic, this.connectDeadline(), (connection, ms) => connection.send({ records: list }, ms)),
    );
    return (await Promise.all(sends)).flat();
  }

  /** Sends the records in concurrent calls, one per topic partition. Returns the outcome of each call. */
  async sendByPartition(records: readonly KafkaRecord[]): Promise<KafkaSent[]> {
    const topics = [...groupBy(records, ({ topic }) => topic)];
    return (await Promise.all(topics.map(([topic, list]) => this.sendBatches(topic, list)))).flat();
  }

  async onApplicationShutdown(): Promise<void> {
    this.stopped = true;
    this.retireAll();
    const closed = Promise.all(this.closing.values());
    await rejectOnTimeout(machineTimers, SHUTDOWN_MS, closed, kafkaTimeout('Kafka shutdown')).catch(() => undefined);
    for (const connection of this.closing.keys()) connection.destroy();
  }

  private open(topic: string): KafkaConnection {
    if (this.stopped) throw new KafkaSendFailure('connect', new Error('the producer has stopped'));
    const existing = this.connections.get(topic);
    if (existing) return existing;
    const firstBroker = this.nextBrokers.get(topic) ?? this.nextBrokers.size;
    this.nextBrokers.set(topic, firstBroker + 1);
    const connection = new KafkaConnection({ ...this.config, ...this.access }, firstBroker);
    this.connections.set(topic, connection);
    return connection;
  }

  private async sendBatches(topic: string, records: readonly KafkaRecord[]): Promise<KafkaSent[]> {
    const deadline = this.connectDeadline();
    const groupAndSend = async (connection: KafkaConnection, ms: number): Promise<KafkaSent[]> => {
      const batches = await connection.groupByPartition(records, ms);
      const failed = batches.find(({ failure }) => failure);
      if (failed) throw failed.failure;
      const send = (batch: KafkaParcel): Promise<RecordMetadata[]> =>
        // Send on the same connection that loaded the metadata. There may be no time left to open a new one.
        this.runWithRetries(topic, deadline, (open, left_ms) => open.send(batch, left_ms), connection);
      return Promise.all(batches.map((batch) => outcomeOf(batch, send(batch))));
    };
    try {
      return await this.runWithRetries(topic, deadline, (connection, ms) =>
        connection.keepOpenDuring(() => groupAndSend(connection, ms)),
      );
    } catch (failure) {
      return [{ records, failure: failure as KafkaSendFailure }];
    }
  }

  /**
   * Returns the deadline for connecting to a broker, in monotonic time. A send and all its retries share this deadline,
   * because the job's timeout has room for only one connect timeout and one request timeout.
   */
  private connectDeadline(): number {
    return machineTimers.monotonic() + this.config.connect_timeout_ms;
  }

  /**
   * Calls `work` with the topic's connection. If the call fails and certainly wrote nothing, retries it on a new
   * connection. The new connection discovers the current partition leaders. Other failures are not retried, because a
   * retry could write a record twice. Throws `KafkaSendFailure`.
   */
  private async runWithRetries<T>(
    topic: string,
    deadline: number,
    work: (connection: KafkaConnection, connect_ms: number) => Promise<T>,
    first = this.open(topic),
  ): Promise<T> {
    let connection = first;
    for (let tries = 0; ; tries++) {
      try {
        return await work(connection, Math.max(0, Math.ceil(deadline - machineTimers.monotonic())));
      } catch (error) {
        const failure = error instanceof KafkaSendFailure ? error : new KafkaSendFailure('written', error);
        if (mayBeBroken(failure)) this.retire(topic, connection);
        const wait_ms = RETRY_DELAYS_MS[tries] ?? Infinity;
        // If less than a tenth of the connect timeout is left, a retry would probably time out and hide the real error.
        const isOutOfTime = deadline - machineTimers.monotonic() - wait_ms < this.config.connect_timeout_ms / 10;
        if (isOutOfTime || this.stopped || classifyKafkaFailure(failure) !== 'not_sent' || isLoginFailure(failure))
          throw failure;
        await new Promise<void>((resolve) => machineTimers.after(wait_ms, resolve));
        connection = this.open(topic);
      }
    }
  }

  private retireAll(): void {
    for (const [topic, connection] of this.connections) this.retire(topic, connection);
  }

  private retire(topic: string, connection: KafkaConnection): void {
    if (this.connections.get(topic) !== connection) return;
    this.connections.delete(topic);
    const closed = connection.close().finally(() => this.closing.delete(connection));
    this.closing.set(connection, closed);
  }
}

async function outcomeOf(batch: KafkaParcel, sent: Promise<unknown>): Promise<KafkaSent> {
  try {
    await sent;
    return batch;
  } catch (failure) {
    return { ...batch, failure: failure as KafkaSendFailure };
  }
}

/**
 * True if the connection should be replaced after this failure, because it may be broken or have stale metadata. The
 * connection is kept in these cases:
 * - A broker permanently rejected the records.
 * - A broker responded with a timeout error.
 * - kafkajs found an invalid record.
 */
function mayBeBroken(error: KafkaSendFailure): boolean {
  const failure = classifyKafkaFailure(error);
  if (error.phase === 'answered' || error.phase === 'written') return failure === 'not_sent' || failure === 'unknown';
  return failure !== 'invalid';
}
