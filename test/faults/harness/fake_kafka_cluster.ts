/**
 * A fake Kafka cluster of two brokers, with fault injection. The brokers write each record that they accept to the
 * event log, even if their response is then lost. Each broker has its own proxy, which can make that broker slow,
 * unresponsive or unreachable.
 */
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import * as wire from './kafka_protocol.js';
import { EventLog } from './event_log.js';
import { TcpProxy, type Network } from './tcp_fault_proxy.js';

/**
 * How a broker handles a produce request:
 * - `normal`: accepts the records and responds
 * - `late`: accepts the records and responds after `lateMs`
 * - `no_response`: accepts the records and never responds
 * - `reset`: accepts the records, then resets its connections
 * - `ignore`: drops the records and never responds
 * - `hang_up`: drops the records and resets its connections
 * - `stale`: responds that it is not the leader
 */
export type ProduceMode = 'normal' | 'late' | 'no_response' | 'reset' | 'ignore' | 'hang_up' | 'stale';

/** The broker ids. Each broker leads at least one partition of every topic, unless a test makes one the only leader. */
export const BROKERS = [0, 1] as const;
export type Broker = (typeof BROKERS)[number];

const PARTITIONS = 3;

interface SentPayload {
  n: string;
  version: number;
  key?: string;
}

export class FakeKafkaCluster {
  private readonly servers: net.Server[] = [];
  private readonly proxies: TcpProxy[] = [];
  private readonly networks: Network[] = [];
  private readonly sockets = new Set<net.Socket>();
  private readonly eventLog: EventLog;
  private leaders = Array.from({ length: PARTITIONS }, (_, partition) => partition % 2);
  private soleLeader: Broker | undefined;
  private accepted = 0;
  /** Called for every produce request, to decide how the broker handles it. */
  produceMode: () => ProduceMode = () => 'normal';
  lateMs = 0;
  /** The error code that metadata requests return, by topic. */
  readonly topicErrors = new Map<string, number>();
  private readonly counts = new Map<string, number>();

  private constructor(folder: string) {
    this.eventLog = new EventLog(folder, 'kafka');
  }

  static async open(folder: string): Promise<FakeKafkaCluster> {
    const cluster = new FakeKafkaCluster(folder);
    for (const id of BROKERS) {
      const server = net.createServer((socket) => cluster.handleConnection(socket, id));
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      cluster.servers.push(server);
      cluster.proxies.push(await TcpProxy.open((server.address() as net.AddressInfo).port));
      cluster.networks.push('pass');
    }
    return cluster;
  }

  get brokers(): string[] {
    return this.ports.map(({ port }) => `127.0.0.1:${port}`);
  }

  /** Swaps the leader of every partition. The old leader rejects records from now on. */
  moveLeaders(): void {
    this.leaders = this.leaders.map((leader) => 1 - leader);
  }

  /** Makes this broker the leader of every partition until `heal` is called. */
  takeOver(broker: Broker): void {
    this.soleLeader = broker;
  }

  /** Sets the broker's network mode. In the mode `delay`, `delayMs` is the latency in each direction. */
  become(broker: Broker, network: Network, delayMs = 0): void {
    this.networks[broker] = network;
    this.proxies[broker]!.delayMs = delayMs;
    this.proxies[broker]!.become(network);
  }

  /** Resets the broker's open connections without changing its network mode. */
  cut(broker: Broker): void {
    this.proxies[broker]!.become('reset');
    this.proxies[broker]!.become(this.networks[broker]!);
  }

  /** Removes all faults: both brokers are reachable, handle produce requests normally and lead partitions again. */
  heal(): void {
    this.produceMode = () => 'normal';
    this.soleLeader = undefined;
    for (const broker of BROKERS) this.become(broker, 'pass');
  }

  /** Returns how many produce requests for the topic were handled in this mode. */
  countRequests(mode: ProduceMode, topic: string): number {
    return this.counts.get(`${mode} ${topic}`) ?? 0;
  }

  /** How many records of the topic the broker accepted. */
  acceptedBy(broker: Broker, topic: string): number {
    return this.counts.get(`${broker} ${topic}`) ?? 0;
  }

  /** Returns how many metadata requests for the topic got an error from `topicErrors`. */
  refused(topic: string): number {
    return this.counts.get(`refused ${topic}`) ?? 0;
  }

  /** Returns how many connections the broker has accepted, including connections whose data the proxy dropped. */
  connections(broker: Broker): number {
    return this.counts.get(`${broker}`) ?? 0;
  }

  async close(): Promise<void> {
    await Promise.all(this.proxies.map((proxy) => proxy.close()));
    for (const socket of this.sockets) socket.destroy();
    await Promise.all(this.servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  private get ports(): { id: number; port: number }[] {
    return this.proxies.map(({ port }, id) => ({ id, port }));
  }

  private leaderOf(partition: number): number {
    return this.soleLeader ?? this.leaders[partition]!;
  }

  private count(counter: string): void {
    this.counts.set(counter, (this.counts.get(counter) ?? 0) + 1);
  }

  private handleConnection(socket: net.Socket, broker: Broker): void {
    this.count(`${broker}`);
    this.sockets.add(socket);
    socket.on('error', () => undefined);
    socket.on('close', () => this.sockets.delete(socket));
    let rest: Buffer = Buffer.alloc(0);
    let queue = Promise.resolve();
    socket.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
        const size = rest.readInt32BE(0);
        const request = wire.readRequest(rest.subarray(4, 4 + size));
        rest = rest.subarray(4 + size);
        queue = queue.then(() => this.handleRequest(socket, broker, request));
      }
    });
  }

  private async handleRequest(socket: net.Socket, broker: Broker, request: wire.Request): Promise<void> {
    if (request.api === wire.Api.apiVersions) socket.write(wire.encodeApiVersionsResponse(request));
    if (request.api === wire.Api.metadata) {
      const leaders = this.leaders.map((_, partition) => this.leaderOf(partition));
      const topics = wire.metadataTopics(request);
      for (const topic of topics) if (this.topicErrors.has(topic)) this.count(`refused ${topic}`);
      const metadata = { brokers: this.ports, topics, leaders, errors: this.topicErrors };
      socket.write(wire.encodeMetadataResponse(request, metadata));
    }
    if (request.api === wire.Api.produce) await this.produce(socket, broker, request);
  }

  private async produce(socket: net.Socket, broker: Broker, request: wire.Request): Promise<void> {
    const mode = this.produceMode();
    const produced = wire.readProducedRecords(request);
    for (const topic of new Set(produced.map(({ topic }) => topic))) this.count(`${mode} ${topic}`);
    if (mode === 'ignore') return;
    if (mode === 'hang_up') return this.cut(broker);
    const results = produced.map(({ topic, partition, values }) => {
      const isLeader = mode !== 'stale' && this.leaderOf(partition) === broker;
      if (isLeader) for (const value of values) this.accept(broker, topic, value);
      const error = isLeader ? wire.ErrorCode.none : wire.ErrorCode.notLeader;
      // Like a real broker, return the offset -1 if nothing was appended.
      return { topic, partition, error, offset: isLeader ? this.accepted : -1 };
    });
    if (mode === 'no_response') return;
    if (mode === 'reset') return this.cut(broker);
    if (mode === 'late') await sleep(this.lateMs);
    if (!socket.destroyed) socket.write(wire.encodeProduceResponse(request, results));
  }

  private accept(broker: Broker, topic: string, value: string): void {
    this.count(`${broker} ${topic}`);
    const { n, version, key } = JSON.parse(value) as SentPayload;
    const run = ++this.accepted;
    const [id, target] = [n, `kafka:${topic}`];
    this.eventLog.write({ what: 'start', n, id, target, key, version, run, attempt: 1 });
    this.eventLog.write({ what: 'end', n, run, result: 'ok' });
  }
}
