/** Two fake Kafka brokers with fault injection per partition. Broker `p % 2` leads partition `p`. */
import net from 'node:net';
import * as wire from '../faults/harness/kafka_protocol.js';

/**
 * How a partition handles a produce request:
 * - a number: responds with that error code;
 * - `mute`: appends the records but never responds;
 * - `reset`: appends the records, then resets the connection;
 * - `deposed`: appends the records, loses leadership before they are replicated, and responds NOT_LEADER.
 */
export type PartitionFault = number | 'mute' | 'reset' | 'deposed';

const MESSAGE_TOO_LARGE = 10;
/** The offset that a produce response reports if no record was appended. */
const NO_OFFSET = -1;

export class FakeBrokers {
  private readonly servers: net.Server[] = [];
  private readonly sockets = new Set<net.Socket>();
  /** The injected fault of each partition. Partitions without an entry work normally. */
  readonly faults = new Map<number, PartitionFault>();
  /** The appended record values of each partition, in order. */
  readonly accepted = new Map<number, unknown[]>();
  /** If this returns true for a record, its whole batch is rejected with MESSAGE_TOO_LARGE. */
  refuses: (value: unknown) => boolean = () => false;
  /** The error code to return in metadata responses, by topic. */
  readonly topicErrors = new Map<string, number>();
  /** The delay before each metadata response. */
  metadataMs = 0;
  /** If true, the brokers do not respond to any request. */
  silent = false;
  /** One entry per produce request received, with the Kafka partitions that the request addressed. */
  requests: number[][] = [];

  /** The number of connections accepted so far. */
  connections = 0;

  private constructor(public partitions: number) {}

  static async open(partitions: number): Promise<FakeBrokers> {
    const cluster = new FakeBrokers(partitions);
    for (const id of [0, 1]) {
      const server = net.createServer((socket) => cluster.accept(socket, id));
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      cluster.servers.push(server);
    }
    return cluster;
  }

  get brokers(): string[] {
    return this.ports.map(({ port }) => `127.0.0.1:${port}`);
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await Promise.all(this.servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  private get ports(): { id: number; port: number }[] {
    return this.servers.map((server, id) => ({ id, port: (server.address() as net.AddressInfo).port }));
  }

  private accept(socket: net.Socket, broker: number): void {
    this.connections++;
    this.sockets.add(socket);
    socket.on('error', () => undefined);
    socket.on('close', () => this.sockets.delete(socket));
    let rest: Buffer = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
        const size = rest.readInt32BE(0);
        this.respond(socket, broker, wire.readRequest(rest.subarray(4, 4 + size)));
        rest = rest.subarray(4 + size);
      }
    });
  }

  private respond(socket: net.Socket, broker: number, request: wire.Request): void {
    if (this.silent) return;
    if (request.api === wire.Api.apiVersions) socket.write(wire.encodeApiVersionsResponse(request));
    if (request.api === wire.Api.metadata) {
      const leaders = Array.from({ length: this.partitions }, (_, partition) => partition % 2);
      const facts = { brokers: this.ports, topics: wire.metadataTopics(request), leaders, errors: this.topicErrors };
      const response = wire.encodeMetadataResponse(request, facts);
      setTimeout(() => socket.write(response), this.metadataMs);
    }
    if (request.api === wire.Api.produce) this.produce(socket, broker, request);
  }

  private produce(socket: net.Socket, broker: number, request: wire.Request): void {
    const produced = wire.readProducedRecords(request);
    this.requests.push(produced.map(({ partition }) => partition));
    const faults = produced.map(({ partition, values }): PartitionFault => {
      const records = values.map((value) => JSON.parse(value) as unknown);
      if (records.some(this.refuses)) return MESSAGE_TOO_LARGE;
      const isLeader = partition < this.partitions && partition % 2 === broker;
      const fault = isLeader ? (this.faults.get(partition) ?? wire.ErrorCode.none) : wire.ErrorCode.notLeader;
      if (typeof fault === 'number' && fault !== wire.ErrorCode.none) return fault;
      const known = this.accepted.get(partition) ?? [];
      this.accepted.set(partition, [...known, ...records]);
      return fault;
    });
    if (faults.includes('reset')) return void socket.resetAndDestroy();
    if (faults.includes('mute')) return;
    const results = produced.map(({ topic, partition }, index) => ({
      topic,
      partition,
      ...resultOf(faults[index]!),
    }));
    socket.write(wire.encodeProduceResponse(request, results));
  }
}

function resultOf(fault: PartitionFault): { error: number; offset: number } {
  if (fault === 'deposed') return { error: wire.ErrorCode.notLeader, offset: 0 };
  return { error: fault as number, offset: fault === wire.ErrorCode.none ? 0 : NO_OFFSET };
}
