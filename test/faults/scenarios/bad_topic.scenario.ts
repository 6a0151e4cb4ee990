import { BROKERS, KafkaStandIn } from '../harness/kafka_stand_in.js';
import { ErrorCode } from '../harness/kafka_wire.js';
import { FAST_TARGETS, KAFKA_TARGETS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';

/** What Kafka says when it is asked for the topic. */
const BAD = { missing: ErrorCode.unknownTopic, forbidden: ErrorCode.topicForbidden } as const;
const BAD_TARGETS = Object.keys(BAD).map((topic) => `kafka:${topic}`);
const GOOD: readonly string[] = ['once', 'again'];
/** How often each bad topic must be asked for, and how many records each good one must get meanwhile. */
const LEAST = 5;
const PATIENCE_MS = 60_000;

const brokers = new WeakMap<World, KafkaStandIn>();

/** Topics that do not exist or are closed to us get rows all the time; the others must not feel it. */
export const badTopic: Scenario = {
  name: 'bad_topic',
  calm: true,
  about:
    'a topic that Kafka does not have, and one that it does not let us write to, beside good ones; then the first one is made',
  async prepare(world) {
    const kafka = await KafkaStandIn.open(world.folder);
    for (const [topic, error] of Object.entries(BAD)) kafka.topicErrors.set(topic, error);
    brokers.set(world, kafka);
    const topics = Object.keys(BAD).map((topic) => `${topic}:at_least_once`);
    world.defaults = {
      // Nobody is slow on purpose here, but the machine may be, and then an end is truly unknown.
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
    const least = LEAST * length;
    const beside = (): boolean =>
      Object.keys(BAD).every((topic) => kafka.refused(topic) >= least) &&
      GOOD.every((topic) => accepted(topic) >= least);
    if (!(await until(beside, PATIENCE_MS * length)))
      world.violated('scenario', 'too little was sent to good topics beside bad ones');
    kafka.topicErrors.delete('missing');
  },
  judge(world, lines) {
    for (const line of lines) {
      if (line.what === 'not_sent' && GOOD.includes(line.target.slice('kafka:'.length)) && /topic/i.test(line.error))
        world.violated('scenario', `${line.target} paid for another topic: ${line.error}`);
    }
  },
  async release(world) {
    await brokers.get(world)?.close();
  },
};
