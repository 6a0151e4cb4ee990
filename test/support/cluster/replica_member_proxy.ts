/**
 * A TCP proxy in front of one replica set member. It delays or cuts connections from other members; clients are not
 * affected.
 */
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { LOOPBACK } from '../../../scripts/local_servers/find_free_port.js';

/**
 * Returns true if a connection comes from another replica set member. mongos also identifies itself as an internal
 * client, so the connections on which it forwards application commands (`TaskExecutorPool`) are excluded.
 */
const isFromMember = (handshake: Buffer): boolean =>
  handshake.includes('internalClient') && !handshake.includes('TaskExecutorPool');

export class Link {
  /** While true, the proxy drops requests from other members, and any delayed replies to them. */
  cut = false;
  private readonly sockets = new Set<Socket>();
  private readonly listener = createServer({ noDelay: true }, (client) => this.forward(client));

  constructor(
    readonly port: number,
    private readonly serverPort: number,
    /** The delay that the proxy adds to every reply to another member, including oplog batches. */
    public delay_ms: number,
  ) {}

  async listen(): Promise<void> {
    await once(this.listener.listen(this.port, LOOPBACK).unref(), 'listening');
  }

  async close(): Promise<void> {
    for (const socket of this.sockets) socket.destroy();
    await new Promise((resolve) => this.listener.close(resolve));
  }

  private forward(client: Socket): void {
    const server = connect({ port: this.serverPort, host: LOOPBACK, noDelay: true });
    let fromMember: boolean | undefined;
    let replies: Promise<unknown> = Promise.resolve();
    client.on('data', (bytes: Buffer) => {
      fromMember ??= isFromMember(bytes);
      if (fromMember && this.cut) client.destroy();
      else server.write(bytes);
    });
    server.on('data', (bytes: Buffer) => {
      if (!fromMember) return void client.write(bytes);
      const due = this.delay_ms > 0 ? sleep(this.delay_ms) : undefined;
      replies = replies.then(() => due).then(() => (this.cut ? client.destroy() : client.write(bytes)));
    });
    client.on('close', () => server.destroy());
    server.on('close', () => void replies.then(() => client.end()));
    for (const socket of [client, server]) {
      this.sockets.add(socket);
      socket.on('error', () => undefined).on('close', () => this.sockets.delete(socket));
    }
  }
}
