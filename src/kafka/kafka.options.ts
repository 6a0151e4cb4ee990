/**
 * Validates the options of `KafkaModule` and resolves them to a `KafkaConfig`. kafka.target.ts also checks that the
 * connect and request timeouts together fit within the fast lane's `timeout_ms`.
 */
import { BootError } from '../common/errors.js';
import { DeliveryMode } from '../jobs/jobs.types.js';
import { validateAccess, type KafkaAccess } from './connection_settings.js';

/** Maps an event to a topic. Events that share a `default_topic` must have the same delivery and retention options. */
export interface KafkaTopicOptions {
  /** The event name. Pass it as `code` when you enqueue a job. */
  event: string;
  /** The topic to publish to. The target is always named `kafka:<default_topic>`, even if the topic is overridden. */
  default_topic: string;
  /** Publishes this event to a topic other than `default_topic`. `KafkaSettings.topic_names` takes precedence. */
  topic_name?: string;
  /**
   * The delivery guarantee. Default: `at_most_once`. An entry `<topic>:at_least_once` in the environment variable
   * `KAFKA_TARGET_TOPICS` overrides this option.
   */
  delivery_mode?: DeliveryMode;
  /**
   * How many jobs are sent at once from one Sidelane partition (a group of ordering keys, not a Kafka partition).
   * Default: 1 for `at_most_once`, the whole batch for `at_least_once`.
   *
   * In at-most-once mode, a pod crash can make this many jobs DEAD in each Sidelane partition. If the value is above 1,
   * these jobs are sent in concurrent requests, one per Kafka partition.
   */
  max_in_flight?: number;
  /** How long to keep delivered jobs, in ms. Default: they are deleted immediately. */
  keep_done_ms?: number;
  /** How long to keep dead jobs, in ms. Default: forever. */
  keep_dead_ms?: number;
}

/** Options that apply to a whole topic. All `topics` entries for that topic must set the same values. */
type TopicRules = Pick<KafkaTopicOptions, 'max_in_flight' | 'keep_done_ms' | 'keep_dead_ms'>;

/** Settings that can change at runtime. Each field that is set overrides the module option. */
export interface KafkaSettings extends Partial<KafkaAccess> {
  /** If false, nothing is sent and jobs wait without using attempts. */
  enabled?: boolean;
  /** Maps an event name to the topic that replaces its `default_topic`. */
  topic_names?: Readonly<Record<string, string>>;
}

/**
 * Options of `KafkaModule.forRoot()`. `brokers` defaults to the comma-separated environment variable `KAFKA_BROKERS`.
 */
export interface KafkaModuleOptions extends Partial<KafkaAccess> {
  /** The Kafka client id. Default: `sidelane`. */
  client_id?: string;
  /** If false, nothing is sent and jobs wait as if their target were paused. Default: true. */
  enabled?: boolean;
  /** Timeout for connecting and logging in, in ms. Default: 3,000. */
  connect_timeout_ms?: number;
  /**
   * Timeout for a broker's response, in ms. Default: 10,000. The sum of this value, `connect_timeout_ms` and 1,500 ms
   * must not exceed `fast_lane.timeout_ms`.
   */
  request_timeout_ms?: number;
  /** The events to publish, with their topics. Default: none. */
  topics?: readonly KafkaTopicOptions[];
  /**
   * Additional topics to register as targets, as a comma-separated list of `topic[:at_least_once]`. Default: the
   * environment variable `KAFKA_TARGET_TOPICS`.
   */
  target_topics?: string;
  /**
   * Returns settings that override these options at runtime. Keep this callback fast: it runs before every send and
   * times out after 1 s.
   */
  settings?(): KafkaSettings | Promise<KafkaSettings>;
}

export interface KafkaTopic extends Readonly<TopicRules> {
  readonly topic: string;
  readonly delivery_mode: DeliveryMode;
}

export interface KafkaConfig extends KafkaAccess {
  readonly client_id: string;
  readonly enabled: boolean;
  readonly connect_timeout_ms: number;
  readonly request_timeout_ms: number;
  /** One target per topic. */
  readonly targets: readonly KafkaTopic[];
  /** Maps an event name to the topic that replaces its `default_topic`. */
  readonly topic_names: Readonly<Record<string, string>>;
  readonly events: ReadonlySet<string>;
  readonly settings?: () => KafkaSettings | Promise<KafkaSettings>;
}

export const KAFKA_CONFIG = Symbol('sidelane.kafka.config');

type Env = Readonly<Record<string, string | undefined>>;

/** Throws a `BootError('invalid_options')` that lists all validation errors. */
export function resolveKafkaOptions(raw: KafkaModuleOptions = {}, env: Env = process.env): KafkaConfig {
  const errors: string[] = [];
  const topics = raw.topics ?? [];
  const config: KafkaConfig = {
    brokers: raw.brokers ?? splitList(env['KAFKA_BROKERS']),
    ssl: raw.ssl,
    sasl: raw.sasl,
    client_id: raw.client_id ?? 'sidelane',
    enabled: raw.enabled ?? true,
    connect_timeout_ms: raw.connect_timeout_ms ?? 3_000,
    request_timeout_ms: raw.request_timeout_ms ?? 10_000,
    targets: resolveTargets(topics, parseTargetTopics(raw.target_topics ?? env['KAFKA_TARGET_TOPICS'], errors), errors),
    topic_names: Object.fromEntries(
      topics.flatMap((topic) => (topic.topic_name ? [[topic.event, topic.topic_name]] : [])),
    ),
    events: new Set(topics.map((topic) => topic.event)),
    ...(raw.settings && { settings: () => raw.settings!() }),
  };
  for (const field of ['connect_timeout_ms', 'request_timeout_ms'] as const) {
    const ms = config[field];
    if (!Number.isSafeInteger(ms) || ms < 10)
      errors.push(`kafka.${field}: expected a whole number of at least 10, got ${ms}`);
  }
  if (config.events.size < topics.length) errors.push('kafka.topics: expected each event to be listed only once');
  errors.push(...validateAccess(config));
  if (errors.length > 0) throw new BootError('invalid_options', errors.join('\n'), errors[0]?.split(':')[0]);
  return config;
}

const RULES = ['max_in_flight', 'keep_done_ms', 'keep_dead_ms'] as const satisfies (keyof TopicRules)[];

/** Parses a comma-separated list of `topic[:at_least_once]`. Appends validation errors to `errors`. */
export function parseTargetTopics(text: string | undefined, errors: string[]): KafkaTopic[] {
  const found = new Map<string, KafkaTopic>();
  for (const entry of splitList(text)) {
    const [topic = '', mode, ...rest] = entry.split(':');
    if (rest.length > 0 || (mode !== undefined && mode !== DeliveryMode.atLeastOnce)) {
      errors.push(`KAFKA_TARGET_TOPICS: expected topic or topic:at_least_once, got ${JSON.stringify(entry)}`);
    } else if (found.has(topic)) errors.push(`KAFKA_TARGET_TOPICS: ${topic} is listed twice`);
    else {
      const error = validateTopicName(topic);
      if (error) errors.push(`KAFKA_TARGET_TOPICS: ${error}`);
      found.set(topic, { topic, delivery_mode: mode ?? DeliveryMode.atMostOnce });
    }
  }
  return [...found.values()];
}

function resolveTargets(declared: readonly KafkaTopicOptions[], fromEnv: KafkaTopic[], errors: string[]): KafkaTopic[] {
  const targets = new Map<string, KafkaTopic>();
  for (const options of declared) {
    const { event, default_topic: topic, topic_name, delivery_mode = DeliveryMode.atMostOnce } = options;
    for (const name of [topic, topic_name ?? topic]) {
      const error = validateTopicName(name);
      if (error) errors.push(`kafka.topics[${event}]: ${error}`);
    }
    const rules: TopicRules = {};
    for (const field of RULES) {
      const value = options[field];
      if (value === undefined) continue;
      rules[field] = value;
      if (!Number.isSafeInteger(value) || value < 1)
        errors.push(`kafka.topics[${event}].${field}: expected a whole number of at least 1, got ${value}`);
    }
    const target: KafkaTopic = { topic, delivery_mode, ...rules };
    const existing = targets.get(topic);
    // Reject entries that set different options for the same topic. Otherwise the last entry would silently override
    // the others.
    for (const field of ['delivery_mode', ...RULES] as const) {
      if (!existing || existing[field] === target[field]) continue;
      errors.push(
        `kafka.topics[${event}].${field}: ${topic} is already declared with a different ${field}; use one value for all its events`,
      );
    }
    targets.set(topic, target);
  }
  for (const { topic, delivery_mode } of fromEnv) {
    // A `KAFKA_TARGET_TOPICS` entry without `:at_least_once` only adds its topic. It must not change a delivery mode
    // that the `topics` option declares.
    const existing = targets.get(topic);
    if (!existing || delivery_mode === DeliveryMode.atLeastOnce)
      targets.set(topic, { ...existing, topic, delivery_mode });
  }
  return [...targets.values()];
}

export function validateTopicName(topic: unknown): string | undefined {
  if (typeof topic === 'string' && /^[A-Za-z0-9._-]{1,194}$/.test(topic) && !/^\.\.?$/.test(topic)) return undefined;
  return `expected a topic of 1 to 194 letters, digits, ".", "_" or "-", got ${JSON.stringify(topic)}`;
}

function splitList(text = ''): string[] {
  return text
    .split(',')
    .map((entry) => entry.trim())
    .filter(Boolean);
}
