/**
 * Registers the `kafka:<topic>` targets. At least once, a whole batch goes out in one call of the client, or in one for
 * each topic that its rows go to. At most once, each topic-partition has a call of its own, so that an error applies to
 * exactly the rows in it: "not sent" is never said there of a record that may have left.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { BootError } from '../common/errors.js';
import { DeliveryMode, JobLane, type BatchAnswer, type Job } from '../jobs/jobs.types.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../jobs/targets/target_options.js';
import {
  JobHeldBack,
  JobRejected,
  SharedFailure,
  TargetOutcomeUnknown,
  TargetUnreachable,
} from '../jobs/targets/target_errors.js';
import { accessFaults } from './access.js';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { machineTimers } from '../common/ports/clock.js';
import { DEADLINE_GRACE_MS } from './kafka.connection.js';
import { kafkaTimeout, KafkaSendFailure, kafkaFailure } from './kafka.errors.js';
import { INVALID_RECORD, toRecord, type KafkaRecord } from './kafka.message.js';
import { KAFKA_CONFIG, topicFault, type KafkaConfig, type KafkaSettings, type KafkaTopic } from './kafka.options.js';
import { KafkaProducer } from './kafka.producer.js';
import { groupBy } from './parcels.js';

/** A broker takes 1 MiB at once by default (`message.max.bytes`), keys, headers and framing included. */
const BATCH_BYTES = 900 * 1024;
/** Counts towards the deadline that `assertFits` checks. */
const SETTINGS_TIMEOUT_MS = 1_000;

export const kafkaTargetName = (topic: string): string => `kafka:${topic}`;

@Injectable()
export class KafkaTargets implements OnModuleInit {
  constructor(
    @Inject(KAFKA_CONFIG) private readonly config: KafkaConfig,
    @Inject(KafkaProducer) private readonly producer: KafkaProducer,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
  ) {}

  onModuleInit(): void {
    for (const target of this.config.targets) this.register(target);
  }

  private register({ topic, ...rules }: KafkaTopic): void {
    const name = kafkaTargetName(topic);
    const handler = this.handlerOf(topic, rules.delivery_mode, rules.max_in_flight);
    this.registry.register(
      { name, lane: JobLane.fast, batch_bytes: BATCH_BYTES, ...rules, ...handler },
      'by KafkaModule',
    );
    this.assertFits(name);
  }

  private handlerOf(
    topic: string,
    mode: DeliveryMode,
    max_in_flight = 1,
  ): Pick<JobTargetOptions, 'handler' | 'batch_handler'> {
    if (mode === DeliveryMode.atLeastOnce) return { batch_handler: (jobs) => this.sendBatch(topic, jobs) };
    if (max_in_flight > 1) return { batch_handler: (jobs) => this.sendByPartition(topic, jobs) };
    return { handler: (job) => this.sendOne(topic, job) };
  }

  /** Our deadlines must end a run before the lane's does: the lane would call it unknown, even if nothing was sent. */
  private assertFits(name: string): void {
    const { connect_timeout_ms, request_timeout_ms } = this.config;
    const longest = SETTINGS_TIMEOUT_MS + connect_timeout_ms + request_timeout_ms + DEADLINE_GRACE_MS;
    const { timeout_ms } = this.registry.require(name);
    if (longest <= timeout_ms) return;
    throw new BootError(
      'invalid_options',
      `kafka.request_timeout_ms: with connect_timeout_ms and ${SETTINGS_TIMEOUT_MS + DEADLINE_GRACE_MS} ms for the rest expected at most fast_lane.timeout_ms (${timeout_ms}), got ${longest}`,
      'kafka.request_timeout_ms',
    );
  }

  private async sendOne(topic: string, job: Job): Promise<void> {
    const topicOf = await this.topics(topic);
    await this.deliver([toRecord(job, topicOf(job))], DeliveryMode.atMostOnce);
  }

  private async sendBatch(topic: string, jobs: readonly Job[]): Promise<BatchAnswer> {
    const { rows, answer } = rowsToSend(jobs, await this.topics(topic), DeliveryMode.atLeastOnce);
    const calls = [...groupBy([...rows.keys()], (record) => record.topic).values()];
    const deliver = async (records: readonly KafkaRecord[]): Promise<void> => {
      try {
        await this.deliver(records, DeliveryMode.atLeastOnce);
      } catch (error) {
        if (calls.length === 1) throw error; // it is about the whole batch
        for (const record of records) answer[rows.get(record)!] = rowError(error, records.length);
      }
    };
    await Promise.all(calls.map(deliver));
    return answer;
  }

  private async sendByPartition(topic: string, jobs: readonly Job[]): Promise<BatchAnswer> {
    // A single record is placed by the client, which has more time for that than a batch has for its partitions. So a
    // probe succeeds even when the cluster is slow to tell its partitions.
    if (jobs.length === 1) return this.sendOne(topic, jobs[0]!);
    const { rows, answer } = rowsToSend(jobs, await this.topics(topic), DeliveryMode.atMostOnce);
    for (const { records, failure } of await this.producer.sendByPartition([...rows.keys()])) {
      if (!failure) continue;
      const error = targetError(failure, records.length, DeliveryMode.atMostOnce);
      for (const record of records) answer[rows.get(record)!] = rowError(error, records.length);
    }
    return answer;
  }

  private async deliver(records: readonly KafkaRecord[], mode: DeliveryMode): Promise<void> {
    try {
      await this.producer.send(records);
    } catch (error) {
      throw error instanceof KafkaSendFailure ? targetError(error, records.length, mode) : error;
    }
  }

  /** Which topic a job goes to now, or `TargetUnreachable` with the reason why nothing may be sent. */
  private async topics(topic: string): Promise<(job: Job) => string> {
    const { events, topic_names } = this.config;
    const settings = await this.settings();
    if (!(settings.enabled ?? this.config.enabled)) throw new TargetUnreachable('Kafka is disabled in the settings');
    this.followAccess(settings);
    const names = new Map<string, unknown>(Object.entries({ ...topic_names, ...settings.topic_names }));
    return (job) => {
      const name = (events.has(job.code) && names.get(job.code)) || topic;
      const fault = topicFault(name);
      if (fault) throw new TargetUnreachable(`the Kafka settings are wrong: topic_names.${job.code}: ${fault}`);
      return name as string;
    };
  }

  /** Tells the producer how to reach the cluster now. Throws `TargetUnreachable` when nobody can be reached that way. */
  private followAccess(settings: KafkaSettings): void {
    const access = {
      brokers: settings.brokers ?? this.config.brokers,
      ssl: settings.ssl ?? this.config.ssl,
      sasl: settings.sasl ?? this.config.sasl,
    };
    const [fault] = accessFaults(access);
    if (fault) throw new TargetUnreachable(`the Kafka settings are wrong: ${fault}`);
    if (access.brokers.length === 0) throw new TargetUnreachable('no Kafka brokers are configured');
    this.producer.reachBy(access);
  }

  private async settings(): Promise<KafkaSettings> {
    const read = this.config.settings;
    if (!read) return {};
    try {
      // In spite of the types, a host's lookup that finds no record returns null.
      const found = await rejectOnTimeout(
        machineTimers,
        SETTINGS_TIMEOUT_MS,
        (async () => read())(),
        kafkaTimeout('Kafka settings'),
      );
      return (found as KafkaSettings | null | undefined) ?? {};
    } catch (cause) {
      throw new TargetUnreachable('the Kafka settings cannot be read', { cause });
    }
  }
}

/**
 * The records that one batch may send, with their rows, and the answers for the other rows. All rows of a key must go
 * to one topic: sends to two topics run side by side, and a later row could arrive without its predecessor. At most once,
 * rows behind an invalid one of their key wait as well.
 */
function rowsToSend(
  jobs: readonly Job[],
  topicOf: (job: Job) => string,
  mode: DeliveryMode,
): { rows: Map<KafkaRecord, number>; answer: (Error | undefined)[] } {
  const rows = new Map<KafkaRecord, number>();
  const sentTo = new Map<string, string | undefined>();
  const answer = jobs.map((job, index): Error | undefined => {
    const { key } = job;
    let topic: string;
    try {
      topic = topicOf(job);
    } catch (error) {
      if (key !== undefined) sentTo.set(key, undefined);
      return error as Error;
    }
    if (key !== undefined && sentTo.has(key) && sentTo.get(key) !== topic) {
      sentTo.set(key, undefined);
      return new JobHeldBack(`key ${key}: a row before it is not sent to ${topic} by the same call`);
    }
    try {
      rows.set(toRecord(job, topic), index);
      if (key !== undefined) sentTo.set(key, topic);
      return undefined;
    } catch (error) {
      if (key !== undefined && mode === DeliveryMode.atMostOnce) sentTo.set(key, undefined);
      return error as Error; // otherwise the client would refuse the whole batch
    }
  });
  return { rows, answer };
}

/** The error that each row gets when the call that carried so many has failed. */
function rowError(error: unknown, rows: number): Error {
  const meansAll = error instanceof TargetUnreachable || error instanceof TargetOutcomeUnknown;
  if (rows > 1 && !meansAll) return new SharedFailure(error);
  return error instanceof Error ? error : new Error(String(error), { cause: error });
}

/** Translates a failed send into an error that the engine knows. */
function targetError(failure: KafkaSendFailure, records: number, mode: DeliveryMode): unknown {
  const { cause, message } = failure;
  const end = kafkaFailure(failure);
  switch (end) {
    case 'not_sent':
      return new TargetUnreachable(message, { cause });
    case 'unknown':
    case 'timed_out':
      // At least once it goes out again, and no record makes a broker fall silent: it must not be charged with that, even
      // if the other brokers answer meanwhile.
      if (mode === DeliveryMode.atLeastOnce) return new TargetUnreachable(message, { cause });
      return new TargetOutcomeUnknown(message, { cause, target_up: end === 'timed_out' });
    case 'invalid':
      // One of many records is invalid, the client does not say which: each is tried alone before any goes DEAD.
      return records > 1 ? cause : new JobRejected(`${INVALID_RECORD}: ${message}`, { cause });
    case 'answered':
      return cause;
  }
}
