/**
 * The pod's producer: one client per topic, because a client asks for all of its topics at once, and one that is missing
 * or closed to us would fail the sends to all others. A client connects at the first send, and anew after a failure that
 * may have left it unusable. Disconnects after every `onModuleDestroy`, when the lanes have ended. A send after that
 * fails as "not sent", so that it never makes a row DEAD.
 */
import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import type { RecordMetadata } from './kafkajs.js';
import { machineTimers } from '../common/ports/clock.js';
import { sameAccess, type KafkaAccess } from './access.js';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { KafkaConnection } from './kafka.connection.js';
import { kafkaTimeout, isLoginFailure, KafkaSendFailure, kafkaFailure } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';
import { KAFKA_CONFIG, type KafkaConfig } from './kafka.options.js';
import { groupBy, type KafkaParcel, type KafkaSent } from './parcels.js';

/** How long the stop may take: the lanes have ended by then, and a broker that hangs must not delay the exit. */
const SHUTDOWN_MS = 1_000;
/**
 * How long a send that certainly wrote nothing waits before each further try. Not once only: after an election a broker
 * may hear of its new office a moment later than we do.
 */
const AGAIN_AFTER_MS = [0, 250];

@Injectable()
export class KafkaProducer implements OnApplicationShutdown {
  /** By topic. */
  private readonly current = new Map<string, KafkaConnection>();
  private readonly closing = new Map<KafkaConnection, Promise<void>>();
  private stopped = false;
  /** By topic: the place in the list of brokers at which its next client begins. */
  private readonly turns = new Map<string, number>();
  private access: KafkaAccess;

  constructor(@Inject(KAFKA_CONFIG) private readonly config: KafkaConfig) {
    this.access = config;
  }

  /** From now on. Clients that reach the cluster in another way end after the sends under way on them. */
  reachBy(access: KafkaAccess): void {
    const same = sameAccess(access, this.access);
    this.access = access;
    if (!same) this.retireAll();
  }

  /** One call of the client per topic, side by side. Throws the first `KafkaSendFailure`. */
  async send(records: readonly KafkaRecord[]): Promise<RecordMetadata[]> {
    const sends = [...groupBy(records, ({ topic }) => topic)].map(([topic, list]) =>
      this.tryOn(topic, this.connectUntil(), (connection, ms) => connection.send({ records: list }, ms)),
    );
    return (await Promise.all(sends)).flat();
  }

  /** One call per topic-partition, side by side. Returns how each ended. */
  async sendByPartition(records: readonly KafkaRecord[]): Promise<KafkaSent[]> {
    const topics = [...groupBy(records, ({ topic }) => topic)];
    return (await Promise.all(topics.map(([topic, list]) => this.sendParcels(topic, list)))).flat();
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
    const known = this.current.get(topic);
    if (known) return known;
    const turn = this.turns.get(topic) ?? this.turns.size;
    this.turns.set(topic, turn + 1);
    const connection = new KafkaConnection({ ...this.config, ...this.access }, turn);
    this.current.set(topic, connection);
    return connection;
  }

  private async sendParcels(topic: string, records: readonly KafkaRecord[]): Promise<KafkaSent[]> {
    const until = this.connectUntil();
    const placeAndSend = async (connection: KafkaConnection, ms: number): Promise<KafkaSent[]> => {
      const parcels = await connection.parcels(records, ms);
      const unplaced = parcels.find(({ failure }) => failure);
      if (unplaced) throw unplaced.failure;
      const send = (parcel: KafkaParcel): Promise<RecordMetadata[]> =>
        // Both steps share one connection: there may be no time left for another one.
        this.tryOn(topic, until, (open, left_ms) => open.send(parcel, left_ms), connection);
      return Promise.all(parcels.map((parcel) => outcomeOf(parcel, send(parcel))));
    };
    try {
      return await this.tryOn(topic, until, (connection, ms) => connection.inUse(() => placeAndSend(connection, ms)));
    } catch (failure) {
      return [{ records, failure: failure as KafkaSendFailure }];
    }
  }

  /** Until then a delivery may connect, however many tries it needs: the lane waits for connect and send, once each. */
  private connectUntil(): number {
    return machineTimers.monotonic() + this.config.connect_timeout_ms;
  }

  /**
   * Works on the topic's client. Where that failed and certainly wrote nothing, works again on a new one, which asks the
   * cluster who leads now. Anything else might write a record twice. Throws `KafkaSendFailure`.
   */
  private async tryOn<T>(
    topic: string,
    until: number,
    work: (connection: KafkaConnection, connect_ms: number) => Promise<T>,
    first = this.open(topic),
  ): Promise<T> {
    let connection = first;
    for (let tries = 0; ; tries++) {
      try {
        return await work(connection, Math.max(0, Math.ceil(until - machineTimers.monotonic())));
      } catch (error) {
        const failure = error instanceof KafkaSendFailure ? error : new KafkaSendFailure('written', error);
        if (mayBeBroken(failure)) this.retire(topic, connection);
        const wait_ms = AGAIN_AFTER_MS[tries] ?? Infinity;
        // With less than a tenth of the time left, the deadline would only hide what was wrong.
        const late = until - machineTimers.monotonic() - wait_ms < this.config.connect_timeout_ms / 10;
        if (late || this.stopped || kafkaFailure(failure) !== 'not_sent' || isLoginFailure(failure)) throw failure;
        await new Promise<void>((resolve) => machineTimers.after(wait_ms, resolve));
        connection = this.open(topic);
      }
    }
  }

  private retireAll(): void {
    for (const [topic, connection] of this.current) this.retire(topic, connection);
  }

  private retire(topic: string, connection: KafkaConnection): void {
    if (this.current.get(topic) !== connection) return;
    this.current.delete(topic);
    const closed = connection.close().finally(() => this.closing.delete(connection));
    this.closing.set(connection, closed);
  }
}

async function outcomeOf(parcel: KafkaParcel, sent: Promise<unknown>): Promise<KafkaSent> {
  try {
    await sent;
    return parcel;
  } catch (failure) {
    return { ...parcel, failure: failure as KafkaSendFailure };
  }
}

/** False when a broker answered for these very records, or the client refused one: then the connection works. */
function mayBeBroken(error: KafkaSendFailure): boolean {
  const failure = kafkaFailure(error);
  if (error.phase === 'answered' || error.phase === 'written') return failure === 'not_sent' || failure === 'unknown';
  return failure !== 'invalid';
}
