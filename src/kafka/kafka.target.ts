/**
 * Registers the `kafka:<topic>` targets.
 *
 * An at-least-once batch uses one kafkajs call per destination topic. An at-most-once batch uses one call per Kafka
 * partition, so that an error is true for every record in the call. Otherwise a record that may have been sent could be
 * reported as "not sent".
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
import { validateAccess } from './connection_settings.js';
import { rejectOnTimeout } from '../common/async/timeout.js';
import { machineTimers } from '../common/ports/clock.js';
import { DEADLINE_GRACE_MS } from './kafka.connection.js';
import { kafkaTimeout, KafkaSendFailure, classifyKafkaFailure } from './kafka.errors.js';
import { INVALID_RECORD, toRecord, type KafkaRecord } from './kafka.message.js';
import {
  KAFKA_CONFIG,
  validateTopicName,
  type KafkaConfig,
  type KafkaSettings,
  type KafkaTopic,
} from './kafka.options.js';
import { KafkaProducer } from './kafka.producer.js';
import { groupBy } from './record_batches.js';

/**
 * Size limit for a batch of jobs. A broker accepts 1 MiB by default (`message.max.bytes`). This limit is lower, because
 * the broker also counts keys, headers and protocol overhead.
 */
const BATCH_BYTES = 900 * 1024;
/** Timeout for the application's `settings` callback. It uses up part of the job's timeout. */
const SETTINGS_TIMEOUT_MS = 1_000;

/** Returns the name of a topic's target: `kafka:<topic>`. */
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
    this.assertTimeoutsFit(name);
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

  /**
   * Throws if the Kafka timeouts add up to more than the job's timeout. If the job's timeout expired first, the engine
   * would record the outcome as unknown, even if nothing was sent.
   */
  private assertTimeoutsFit(name: string): void {
    const { connect_timeout_ms, request_timeout_ms } = this.config;
    const longest = SETTINGS_TIMEOUT_MS + connect_timeout_ms + request_timeout_ms + DEADLINE_GRACE_MS;
    const { timeout_ms } = this.registry.require(name);
    if (longest <= timeout_ms) return;
    throw new BootError(
      'invalid_options',
      `kafka.request_timeout_ms: expected request_timeout_ms + connect_timeout_ms + ${SETTINGS_TIMEOUT_MS + DEADLINE_GRACE_MS} to be at most fast_lane.timeout_ms (${timeout_ms}), got ${longest}`,
      'kafka.request_timeout_ms',
    );
  }

  private async sendOne(topic: string, job: Job): Promise<void> {
    const topicOf = await this.loadTopicResolver(topic);
    await this.deliver([toRecord(job, topicOf(job))], DeliveryMode.atMostOnce);
  }

  private async sendBatch(topic: string, jobs: readonly Job[]): Promise<BatchAnswer> {
    const { jobIndexes, results } = prepareRecords(jobs, await this.loadTopicResolver(topic), DeliveryMode.atLeastOnce);
    const calls = [...groupBy([...jobIndexes.keys()], (record) => record.topic).values()];
    const deliver = async (records: readonly KafkaRecord[]): Promise<void> => {
      try {
        await this.deliver(records, DeliveryMode.atLeastOnce);
      } catch (error) {
        if (calls.length === 1) throw error; // the error applies to the whole batch
        for (const record of records) results[jobIndexes.get(record)!] = toJobError(error, records.length);
      }
    };
    await Promise.all(calls.map(deliver));
    return results;
  }

  private async sendByPartition(topic: string, jobs: readonly Job[]): Promise<BatchAnswer> {
    // Send a single job without looking up its Kafka partition first. That lookup must finish within the connect
    // timeout. Without it, kafkajs loads the metadata during the send, and the request timeout applies.
    // This matters when a circuit breaker tests the target with one job: the job succeeds even if metadata is slow to
    // load.
    if (jobs.length === 1) return this.sendOne(topic, jobs[0]!);
    const { jobIndexes, results } = prepareRecords(jobs, await this.loadTopicResolver(topic), DeliveryMode.atMostOnce);
    for (const { records, failure } of await this.producer.sendByPartition([...jobIndexes.keys()])) {
      if (!failure) continue;
      const error = toTargetError(failure, records.length, DeliveryMode.atMostOnce);
      for (const record of records) results[jobIndexes.get(record)!] = toJobError(error, records.length);
    }
    return results;
  }

  private async deliver(records: readonly KafkaRecord[], mode: DeliveryMode): Promise<void> {
    try {
      await this.producer.send(records);
    } catch (error) {
      throw error instanceof KafkaSendFailure ? toTargetError(error, records.length, mode) : error;
    }
  }

  /**
   * Reads the settings and returns a function that gives each job's topic. Throws `TargetUnreachable` if Kafka is
   * disabled or the settings are unusable.
   */
  private async loadTopicResolver(topic: string): Promise<(job: Job) => string> {
    const { events, topic_names } = this.config;
    const settings = await this.readSettings();
    if (!(settings.enabled ?? this.config.enabled)) throw new TargetUnreachable('Kafka is disabled in the settings');
    this.applyAccess(settings);
    const names = new Map<string, unknown>(Object.entries({ ...topic_names, ...settings.topic_names }));
    return (job) => {
      const name = (events.has(job.code) && names.get(job.code)) || topic;
      const problem = validateTopicName(name);
      if (problem) throw new TargetUnreachable(`the Kafka settings are invalid: topic_names.${job.code}: ${problem}`);
      return name as string;
    };
  }

  /** Passes the current connection settings to the producer. Throws `TargetUnreachable` if they are invalid. */
  private applyAccess(settings: KafkaSettings): void {
    const access = {
      brokers: settings.brokers ?? this.config.brokers,
      ssl: settings.ssl ?? this.config.ssl,
      sasl: settings.sasl ?? this.config.sasl,
    };
    const [problem] = validateAccess(access);
    if (problem) throw new TargetUnreachable(`the Kafka settings are invalid: ${problem}`);
    if (access.brokers.length === 0)
      throw new TargetUnreachable('no Kafka brokers are configured: set the brokers option or KAFKA_BROKERS');
    this.producer.reachBy(access);
  }

  private async readSettings(): Promise<KafkaSettings> {
    const read = this.config.settings;
    if (!read) return {};
    try {
      // Despite its type, the callback may return null if its database lookup finds nothing.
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
 * Converts jobs to Kafka records. `jobIndexes` maps each record to the index of its job. `results` has an error for
 * each job that is left out.
 *
 * A job is left out if an earlier job with the same ordering key goes to another topic. Sends to different topics run
 * concurrently, so the later job could arrive without the earlier job. In at-most-once mode, a job is also left out if
 * an earlier job with the same key is invalid.
 */
function prepareRecords(
  jobs: readonly Job[],
  topicOf: (job: Job) => string,
  mode: DeliveryMode,
): { jobIndexes: Map<KafkaRecord, number>; results: (Error | undefined)[] } {
  const jobIndexes = new Map<KafkaRecord, number>();
  const sentTo = new Map<string, string | undefined>();
  const results = jobs.map((job, index): Error | undefined => {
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
      return new JobHeldBack(`key ${key}: blocked by an earlier job that is not in this request to ${topic}`);
    }
    try {
      jobIndexes.set(toRecord(job, topic), index);
      if (key !== undefined) sentTo.set(key, topic);
      return undefined;
    } catch (error) {
      if (key !== undefined && mode === DeliveryMode.atMostOnce) sentTo.set(key, undefined);
      return error as Error; // one invalid record would make kafkajs reject the whole batch
    }
  });
  return { jobIndexes, results };
}

/** Returns the error to report for each job of a failed kafkajs call. `jobCount` is the number of jobs in the call. */
function toJobError(error: unknown, jobCount: number): Error {
  const appliesToAll = error instanceof TargetUnreachable || error instanceof TargetOutcomeUnknown;
  if (jobCount > 1 && !appliesToAll) return new SharedFailure(error);
  return error instanceof Error ? error : new Error(String(error), { cause: error });
}

/** Converts a failed send to an error whose class tells the engine the job's outcome, such as `TargetUnreachable`. */
function toTargetError(failure: KafkaSendFailure, records: number, mode: DeliveryMode): unknown {
  const { cause, message } = failure;
  const failureClass = classifyKafkaFailure(failure);
  switch (failureClass) {
    case 'not_sent':
      return new TargetUnreachable(message, { cause });
    case 'unknown':
    case 'timed_out':
      // An at-least-once job is sent again. The job did not cause the broker's silence, so this failure must not count
      // as an attempt, even if other brokers respond.
      if (mode === DeliveryMode.atLeastOnce) return new TargetUnreachable(message, { cause });
      return new TargetOutcomeUnknown(message, { cause, target_up: failureClass === 'timed_out' });
    case 'invalid':
      // kafkajs does not say which record is invalid, so each job is retried alone before any becomes DEAD.
      return records > 1 ? cause : new JobRejected(`${INVALID_RECORD}: ${message}`, { cause });
    case 'answered':
      return cause;
  }
}
