/** Plans all Kafka faults before the first fault is injected, so that the plan depends only on the random seed. */
import { BROKERS, type Broker, type ProduceMode } from './fake_kafka_cluster.js';
import type { SeededRandom } from './seeded_random.js';

interface Durations {
  /** Minimum duration of the fault. */
  readonly ms: number;
  /** Minimum time for which Kafka is healthy after the fault. */
  readonly healthy_ms: number;
}

/** Both brokers mishandle some produce requests. `share` is the fraction of requests, and `kind` is the fault. */
export interface ProduceFault extends Durations {
  readonly kind: Exclude<ProduceMode, 'normal'>;
  readonly share: number;
  readonly moves: boolean;
}

/** One broker drops all traffic or refuses connections. The other broker then becomes the leader of all partitions. */
export interface BrokerOutage extends Durations {
  readonly kind: 'one silent' | 'one down';
  readonly broker: Broker;
  /** For the fault `one silent`: whether the broker's open connections are reset when the fault starts. */
  readonly cut: boolean;
}

export interface SlowBroker extends Durations {
  readonly kind: 'one slow';
  readonly broker: Broker;
  /** Latency in each direction. A round trip still fits within the request timeout. */
  readonly delay_ms: number;
}

export interface ClusterOutage extends Durations {
  readonly kind: 'both down';
  readonly network: 'hole' | 'reset';
}

export type KafkaFault = ProduceFault | BrokerOutage | SlowBroker | ClusterOutage;

const PRODUCE_FAULTS: readonly ProduceFault['kind'][] = ['late', 'no_response', 'reset', 'ignore', 'hang_up', 'stale'];
const NETWORK_FAULTS = ['one silent', 'one down', 'one slow', 'both down'] as const;

/** All kinds of Kafka faults. Each kind must take effect in every run of the scenario. */
export const KAFKA_FAULT_KINDS: readonly KafkaFault['kind'][] = [...PRODUCE_FAULTS, ...NETWORK_FAULTS];

export function planKafkaFaults(random: SeededRandom, length: number): KafkaFault[] {
  return Array.from({ length }, () => random.shuffle([...PRODUCE_FAULTS, ...PRODUCE_FAULTS, ...NETWORK_FAULTS]))
    .flat()
    .map((kind) => planFault(kind, random));
}

function planFault(kind: KafkaFault['kind'], random: SeededRandom): KafkaFault {
  const times = { ms: random.int(300, 600), healthy_ms: random.int(150, 300) };
  switch (kind) {
    case 'one silent':
    case 'one down':
      return { kind, ...times, broker: random.pick(BROKERS), cut: random.chance(0.5) };
    case 'one slow':
      return { kind, ...times, broker: random.pick(BROKERS), delay_ms: random.pick([30, 90, 150]) };
    case 'both down':
      return { kind, ...times, network: random.pick(['hole', 'reset'] as const) };
    default:
      return { kind, ...times, share: random.pick([0.3, 1]), moves: random.chance(0.3) };
  }
}

export function describeKafkaFault(fault: KafkaFault): string {
  const { ms } = fault;
  switch (fault.kind) {
    case 'one silent':
      return `broker ${fault.broker} ${fault.cut ? 'resets its connections and ' : ''}drops all traffic for ${ms} ms, and loses its partitions`;
    case 'one down':
      return `broker ${fault.broker} resets and refuses connections for ${ms} ms, and loses its partitions`;
    case 'one slow':
      return `broker ${fault.broker} has a latency of ${fault.delay_ms} ms for ${ms} ms`;
    case 'both down':
      return `both brokers ${fault.network === 'hole' ? 'drop all traffic' : 'refuse connections'} for ${ms} ms`;
    default:
      return `${fault.moves ? 'the leaders change; ' : ''}Kafka handles ${fault.share * 100}% of produce requests in mode ${fault.kind} for ${ms} ms`;
  }
}
