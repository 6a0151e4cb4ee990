import { FakeKafkaCluster } from '../harness/fake_kafka_cluster.js';
import { FAST_KINDS } from '../harness/check_all_job_kinds_ran.js';
import { KAFKA_TARGETS, FAST_TARGETS, partitionLeaseMs } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { expectTakeover, waitForLeases, until } from '../harness/lease_wait_helpers.js';
import type { World } from '../harness/scenario_environment.js';
import { ENGINE_WRITES } from './lost_database_replies.scenario.js';

const REQUEST_MS = 500;
/** Brokers delay each response by this much, so that records are in flight when a pod fails. */
const RESPONSE_DELAY_MS = 200;
const POD_FAULTS = ['kill', 'freeze', 'cut'] as const;
const REPLIES_TO_DROP = ENGINE_WRITES.filter(({ name }) => name === 'mark' || name.startsWith('outcome'));

const brokers = new WeakMap<World, FakeKafkaCluster>();

/**
 * Waits until a broker has accepted records but not yet responded. A pod failure at that moment leaves their outcome
 * unknown.
 */
async function waitForSendInFlight(world: World): Promise<void> {
  const kafka = brokers.get(world)!;
  const late = (): number => kafka.countRequests('late', 'once') + kafka.countRequests('late', 'again');
  const before = late();
  const sent = await until(() => late() > before);
  if (!sent) world.addViolation('scenario', 'nothing was sent to Kafka');
}

async function injectFault(world: World, kind: (typeof POD_FAULTS)[number]): Promise<void> {
  const before = await world.wait(500, 1_500);
  const index = world.random.int(0, 1);
  const pod = world.alive[index]!;
  const network = world.random.pick(['refuse', 'stall', 'hole'] as const);
  const ms = partitionLeaseMs(pod.settings) + world.random.int(600, 1_500);
  const leaseTokens = await waitForLeases(world, pod);
  await waitForSendInFlight(world);
  if (kind === 'kill') {
    pod.kill();
    world.fault(`after ${before} ms pod ${index} is killed, and another one starts`);
    await world.boot(1);
    await expectTakeover(world, pod, leaseTokens);
  } else {
    if (kind === 'freeze') pod.freeze();
    else pod.proxy.become(network);
    await world.wait(ms);
    await expectTakeover(world, pod, leaseTokens);
    if (kind === 'freeze') pod.resume();
    else pod.proxy.become('pass');
    world.fault(`after ${before} ms pod ${index}: ${kind === 'cut' ? network : kind} for ${ms} ms`);
  }
}

async function loseReplies(world: World): Promise<void> {
  for (const matcher of world.random.shuffle(REPLIES_TO_DROP)) {
    const times = world.random.int(1, 3);
    for (const { proxy } of world.alive) proxy.loseReplies(matcher, times);
    world.fault(`both pods lose ${times} replies of ${matcher.name}`);
    await world.wait(200, 600);
  }
}

/**
 * The scenario must drop MongoDB's reply to two kinds of writes: recording jobs as in flight, and deleting finished
 * jobs. Returns the kinds for which no reply has been dropped yet.
 */
function findUndropped(world: World): string[] {
  const lost = new Set(world.pods.flatMap(({ proxy }) => proxy.lost));
  return ['mark', 'outcome: delete'].filter((name) => !lost.has(name));
}

export const kafkaPods: Scenario = {
  name: 'kafka_pods',
  kinds: FAST_KINDS,
  about:
    'pods that send to Kafka are killed, frozen until their leases expire, disconnected from MongoDB, or lose its replies',
  async prepare(world) {
    const kafka = await FakeKafkaCluster.open(world.folder);
    kafka.lateMs = RESPONSE_DELAY_MS;
    kafka.produceMode = () => 'late';
    brokers.set(world, kafka);
    world.defaults = {
      kafka: { brokers: kafka.brokers, request_timeout_ms: REQUEST_MS },
      targets: [...KAFKA_TARGETS, ...KAFKA_TARGETS, ...FAST_TARGETS],
      produce_per_s: 6,
    };
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) {
      for (const kind of world.random.shuffle(POD_FAULTS)) await injectFault(world, kind);
      await loseReplies(world);
      await until(() => findUndropped(world).length === 0);
    }
  },
  verify(world, lines) {
    for (const target of ['kafka:once', 'kafka:again']) {
      const sent = lines.filter((line) => line.what === 'start' && line.target === target).length;
      if (sent < 20) world.addViolation('scenario', `only ${sent} records of ${target} were accepted`);
    }
    for (const name of findUndropped(world)) world.addViolation('scenario', `no reply of ${name} was lost`);
  },
  async release(world) {
    await brokers.get(world)?.close();
  },
};
