import { BROKERS, FakeKafkaCluster } from '../harness/fake_kafka_cluster.js';
import { ErrorCode } from '../harness/kafka_protocol.js';
import { FAST_TARGETS, KAFKA_TARGETS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

/** The error code that a metadata request returns for each bad topic. */
const TOPIC_ERRORS = { missing: ErrorCode.unknownTopic, forbidden: ErrorCode.topicForbidden } as const;
const BAD_TARGETS = Object.keys(TOPIC_ERRORS).map((topic) => `kafka:${topic}`);
const GOOD_TOPICS: readonly string[] = ['once', 'again'];
/**
 * The scenario needs at least this many failed metadata requests for each missing or forbidden topic, and this many
 * accepted records for each working topic.
 */
const MIN_COUNT = 5;
const WAIT_TIMEOUT_MS = 60_000;

const brokers = new WeakMap<World, FakeKafkaCluster>();

/** Jobs for missing or forbidden Kafka topics must not affect the other topics. */
export const badTopic: Scenario = {
  name: 'bad_topic',
  healthyPods: true,
  about: 'one Kafka topic is missing (and created later) and one is forbidden; other topics must be unaffected',
  async prepare(world) {
    const kafka = await FakeKafkaCluster.open(world.folder);
    for (const [topic, error] of Object.entries(TOPIC_ERRORS)) kafka.topicErrors.set(topic, error);
    brokers.set(world, kafka);
    const topics = Object.keys(TOPIC_ERRORS).map((topic) => `${topic}:at_least_once`);
    world.defaults = {
      // Use a long timeout, so that a slow machine does not cause sends with an unknown outcome.
      kafka: { brokers: kafka.brokers, request_timeout_ms: 10_000, topics },
      leases: { partition_ms: 30_000, claim_ms: 60_000 },
      targets: [...KAFKA_TARGETS, ...BAD_TARGETS, ...FAST_TARGETS, ...LONG_TARGETS],
    };
    world.expectDead = ({ target, behaviour }) => behaviour === 'reject' || target === 'kafka:forbidden';
  },
  async run(world, length) {
    const kafka = brokers.get(world)!;
    world.fault('no topic "missing", no access to "forbidden"');
    const accepted = (topic: string): number =>
      BROKERS.reduce<number>((sum, id) => sum + kafka.acceptedBy(id, topic), 0);
    const minCount = MIN_COUNT * length;
    const hasEnoughTraffic = (): boolean =>
      Object.keys(TOPIC_ERRORS).every((topic) => kafka.refused(topic) >= minCount) &&
      GOOD_TOPICS.every((topic) => accepted(topic) >= minCount);
    if (!(await until(hasEnoughTraffic, WAIT_TIMEOUT_MS * length)))
      world.addViolation('scenario', 'too few sends to the good and bad topics before the timeout');
    kafka.topicErrors.delete('missing');
  },
  verify(world, lines) {
    for (const line of lines) {
      if (
        line.what === 'not_sent' &&
        GOOD_TOPICS.includes(line.target.slice('kafka:'.length)) &&
        /topic/i.test(line.error)
      )
        world.addViolation('scenario', `${line.target} failed because of another topic: ${line.error}`);
    }
  },
  async release(world) {
    await brokers.get(world)?.close();
  },
};
