import { setTimeout as sleep } from 'node:timers/promises';
import { FakeKafkaCluster, BROKERS, type Broker } from '../harness/fake_kafka_cluster.js';
import {
  KAFKA_FAULT_KINDS,
  planKafkaFaults,
  describeKafkaFault,
  type KafkaFault,
  type BrokerOutage,
} from '../harness/kafka_fault_plan.js';
import { SeededRandom } from '../harness/seeded_random.js';
import { CircuitBreakerWatcher } from '../harness/circuit_breaker_watcher.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';

const REQUEST_MS = 400;
/** One at-most-once topic and one at-least-once topic. Each fault must affect both. */
const TOPICS = ['once', 'again'] as const;
const TARGETS = TOPICS.map((topic) => `kafka:${topic}`);
/** Timeout for a fault to take effect. It is long because a target with an open circuit breaker rarely sends. */
const EFFECT_TIMEOUT_MS = 30_000;

const brokers = new WeakMap<World, FakeKafkaCluster>();

function startFault(kafka: FakeKafkaCluster, fault: KafkaFault, seed: string): void {
  switch (fault.kind) {
    case 'one silent':
      kafka.become(fault.broker, 'hole');
      return void (fault.cut && kafka.cut(fault.broker));
    case 'one down':
      return kafka.become(fault.broker, 'reset');
    case 'one slow':
      return kafka.become(fault.broker, 'delay', fault.delay_ms);
    case 'both down':
      return BROKERS.forEach((broker) => kafka.become(broker, fault.network));
    default: {
      // Use a separate random generator, because the number of produce requests depends on timing. With the shared
      // generator, one seed would not always produce the same faults.
      const random = new SeededRandom(seed);
      kafka.produceMode = () => (random.chance(fault.share) ? fault.kind : 'normal');
      if (fault.moves) kafka.moveLeaders();
    }
  }
}

/** Starts the fault. Resolves with true when the fault has affected all `TOPICS`, or with false after a timeout. */
async function injectFault(
  world: World,
  breakers: CircuitBreakerWatcher,
  fault: KafkaFault,
  start: () => void,
): Promise<boolean> {
  const kafka = brokers.get(world)!;
  switch (fault.kind) {
    case 'one silent':
    case 'one down': {
      const before = kafka.connections(fault.broker);
      start();
      return (await waitForFailedSends(kafka, breakers, fault, before)) && failOverToOtherBroker(world, fault);
    }
    case 'one slow':
      start();
      await sleep(2 * fault.delay_ms); // let requests from before the fault finish
      return waitForRecords(kafka, fault.broker);
    case 'both down':
      start();
      return (await breakers.waitForPauses(1, EFFECT_TIMEOUT_MS)) && expectNoAttemptsUsed(world);
    default: {
      const before = TOPICS.map((topic) => kafka.countRequests(fault.kind, topic));
      start();
      return until(
        () => TOPICS.every((topic, at) => kafka.countRequests(fault.kind, topic) > before[at]!),
        EFFECT_TIMEOUT_MS,
      );
    }
  }
}

/**
 * Waits until both Kafka targets have failed to reach the faulty broker. If that broker still accepts connections, also
 * waits until a client has reconnected to it.
 */
async function waitForFailedSends(
  kafka: FakeKafkaCluster,
  breakers: CircuitBreakerWatcher,
  fault: BrokerOutage,
  before: number,
): Promise<boolean> {
  const { kind, broker } = fault;
  const tried = (): boolean => kind === 'one down' || kafka.connections(broker) > before;
  return (await breakers.waitForPauses(1, EFFECT_TIMEOUT_MS)) && until(tried, EFFECT_TIMEOUT_MS);
}

/**
 * Makes the healthy broker the leader of all Kafka partitions, and checks that it receives records of all `TOPICS`. The
 * check needs this leader change: while sends to the other broker fail, the circuit breaker may pause the whole target.
 */
async function failOverToOtherBroker(world: World, { kind, broker }: BrokerOutage): Promise<boolean> {
  const kafka = brokers.get(world)!;
  const survivor = broker === 0 ? 1 : 0;
  kafka.takeOver(survivor);
  if (!(await waitForRecords(kafka, survivor)))
    world.addViolation('scenario', `the remaining broker received no records during the fault "${kind}"`);
  return true;
}

/** Waits until the broker has accepted new records of both topics. */
async function waitForRecords(kafka: FakeKafkaCluster, broker: Broker): Promise<boolean> {
  const before = TOPICS.map((topic) => kafka.acceptedBy(broker, topic));
  return until(() => TOPICS.every((topic, at) => kafka.acceptedBy(broker, topic) > before[at]!), EFFECT_TIMEOUT_MS);
}

/**
 * Checks that the circuit breaker's trial sends do not count as job attempts while both brokers are down. Jobs that
 * were already in flight may still use an attempt or become DEAD. So the check repeats until the number of attempts and
 * the number of DEAD jobs stop changing.
 */
async function expectNoAttemptsUsed(world: World): Promise<boolean> {
  const isStable = await until(async () => {
    const breakers = await CircuitBreakerWatcher.of(world, TARGETS);
    const before = await summarizeAttempts(world);
    return (await breakers.waitForPauses(2, EFFECT_TIMEOUT_MS)) && (await summarizeAttempts(world)) === before;
  }, EFFECT_TIMEOUT_MS);
  if (!isStable)
    world.addViolation('scenario', 'jobs kept using attempts or becoming DEAD while both brokers were unavailable');
  return isStable;
}

/** Returns the total attempts and DEAD count of the stored Kafka jobs, as a string for comparison. */
async function summarizeAttempts(world: World): Promise<string> {
  const jobs = await world.jobs.find({ target: { $in: TARGETS } }).toArray();
  const dead = jobs.filter(({ status }) => status === 'DEAD').length;
  return `${jobs.reduce((sum, { attempts }) => sum + attempts, 0)} attempts, ${dead} dead`;
}

export const kafkaTrouble: Scenario = {
  name: 'kafka_trouble',
  about: 'Kafka brokers respond late or never, reset connections, change leaders or go down, in both delivery modes',
  async prepare(world) {
    const kafka = await FakeKafkaCluster.open(world.folder);
    kafka.lateMs = 3 * REQUEST_MS;
    brokers.set(world, kafka);
    world.defaults = { kafka: { brokers: kafka.brokers, request_timeout_ms: REQUEST_MS }, produce_per_s: 8 };
  },
  async run(world, length) {
    const kafka = brokers.get(world)!;
    const missing = new Set(KAFKA_FAULT_KINDS);
    for (const [index, fault] of planKafkaFaults(world.random, length).entries()) {
      world.fault(describeKafkaFault(fault));
      const breakers = await CircuitBreakerWatcher.of(world, TARGETS);
      const start = (): void => startFault(kafka, fault, `${world.seed} ${index}`);
      const effect = injectFault(world, breakers, fault, start);
      const [tookEffect] = await Promise.all([effect, sleep(fault.ms)]).finally(() => kafka.heal());
      if (tookEffect) missing.delete(fault.kind);
      await sleep(fault.healthy_ms);
      // After a network fault, wait until the targets are no longer paused. After a fault in produce requests, the next
      // fault may start while the targets are still recovering.
      if (!('share' in fault) && !(await breakers.waitForResume(EFFECT_TIMEOUT_MS)))
        world.addViolation('scenario', `a target is still paused ${EFFECT_TIMEOUT_MS} ms after the brokers recovered`);
    }
    for (const kind of missing) world.addViolation('scenario', `the Kafka fault "${kind}" did not affect both targets`);
  },
  async release(world) {
    await brokers.get(world)?.close();
  },
};
