/**
 * The pod's Kafka producer. It keeps one kafkajs client per topic. A shared client would request metadata for all its
 * topics at once, so one missing or unauthorized topic would fail the sends to all other topics.
 *
 * A client connects on the first send, and is replaced after a failure that may have broken it. The producer
 * disconnects after all `onModuleDestroy` hooks, when the lanes have stopped. A send after that point fails as "not
 * sent", so it never makes a job DEAD.
 */
import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import type { RecordMetadata } from './kafkajs.js';
import { machineTimers } from '../common/ports/clock.js';
import { isSameAccess, type KafkaAccess } from './connection_settings.js';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { KafkaConnection } from './kafka.connection.js';
import { kafkaTimeout, isLoginFailure, KafkaSendFailure, classifyKafkaFailure } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';
import { KAFKA_CONFIG, type KafkaConfig } from './kafka.options.js';
import { groupBy, type KafkaParcel, type KafkaSent } from './record_batches.js';

/** Timeout for disconnecting. The lanes have already stopped, and an unresponsive broker must not delay the exit. */
const SHUTDOWN_MS = 1_000;
/**
 * Delays before the first and second retry of a send that is known to have written nothing. The second retry is needed
 * because a broker that was just elected partition leader may learn of the election slightly later than this client.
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
   * Sets the brokers, TLS and SASL for later sends. If they changed, open connections close after their current sends.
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
        // Reuse the connection that loaded the partition metadata: there may be no time left to open another.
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
   * Returns the monotonic time by which a send must be connected. All retries of the send share this deadline, because
   * the job's timeout only leaves time for one connect timeout and one request timeout.
   */
  private connectDeadline(): number {
    return machineTimers.monotonic() + this.config.connect_timeout_ms;
  }

  /**
   * Runs `work` on the topic's connection. If `work` fails and is known to have written nothing, it is retried on a new
   * connection, which discovers the current partition leaders. Other failures are not retried, because that could write
   * a record twice. Throws `KafkaSendFailure`.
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
 * Whether the connection may be broken or have stale metadata after this failure, and should be replaced. False if a
 * broker permanently rejected the records or reported its own timeout, or if kafkajs found a record invalid.
 */
function mayBeBroken(error: KafkaSendFailure): boolean {
  const failure = classifyKafkaFailure(error);
  if (error.phase === 'answered' || error.phase === 'written') return failure === 'not_sent' || failure === 'unknown';
  return failure !== 'invalid';
}
