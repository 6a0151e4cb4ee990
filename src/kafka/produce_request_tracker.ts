/**
 * Watches the kafkajs sockets to learn whether a produce request was written and how the broker responded. The errors
 * of kafkajs can hide both facts:
 * - If the connection is lost, kafkajs reports the failed reconnect, as if nothing had been sent.
 * - If a broker returns an error, kafkajs refreshes its metadata. If that refresh fails, kafkajs reports the refresh
 *   error instead of the broker's error.
 *
 * If in doubt, the tracker assumes that the request was written. An at-most-once job may then get the outcome "unknown"
 * although it was not sent, but it is never sent twice.
 */
import type { ISocketFactory } from './kafkajs_loader.js';
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { ResponseFrames, readCorrelationId, mayBeAppended, readErrorCode } from './response_parser.js';
import type { KafkaPhase } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';

const PRODUCE = 0;
const API_KEY_AT = 4;
const CORRELATION_AT = 8;
const HEADER_BYTES = 12;
const KEEP_ALIVE_MS = 60_000;

export interface TrackedSend {
  phase: KafkaPhase;
  /**
   * The event id and the value of the first record. The tracker searches each outgoing request for these bytes to find
   * the request of this send. The search works because records are not compressed.
   */
  readonly fingerprints: readonly Buffer[];
  readonly pendingRequests: Set<string>;
  /**
   * The error code of each response. The code is `undefined` if a response is unreadable or covers several partitions.
   */
  readonly codes: Set<number | undefined>;
  /** True if a response indicates that the records may have been appended. */
  appended: boolean;
  /** Called when every request of the send has a response. */
  onResponse?(): void;
}

export class ProduceTracker {
  private readonly sends = new Set<TrackedSend>();
  private readonly sockets = new Set<Socket>();
  private nextSocketId = 0;
  private closed = false;

  begin(record: KafkaRecord): TrackedSend {
    const fingerprints = [record.headers['event_id'] ?? '', record.value].map((text) => Buffer.from(text));
    const send: TrackedSend = {
      phase: 'send',
      fingerprints,
      pendingRequests: new Set(),
      codes: new Set(),
      appended: false,
    };
    this.sends.add(send);
    return send;
  }

  end(send: TrackedSend): void {
    this.sends.delete(send);
  }

  waitForResponse(send: TrackedSend): Promise<void> {
    if (send.phase === 'answered') return Promise.resolve();
    return new Promise((resolve) => (send.onResponse = resolve));
  }

  /** Returns the broker's error code, or `undefined` if no response clearly belongs to this send. */
  codeOf({ phase, codes }: TrackedSend): number | undefined {
    // If two sends contain an identical record, each send collects the responses of both. If their codes differ, we
    // cannot tell which code belongs to this send.
    return phase === 'answered' && codes.size === 1 ? [...codes][0] : undefined;
  }

  /** Destroys all open sockets. If `error` is given, pending kafkajs requests fail immediately. */
  destroySockets(error?: Error): void {
    for (const socket of this.sockets) socket.destroy(error);
  }

  /**
   * Stops kafkajs from opening new sockets. Otherwise a kafkajs call that is still running after our timeout could open
   * a socket that is never closed.
   */
  close(): void {
    this.closed = true;
  }

  readonly socketFactory: ISocketFactory = ({ host, port, ssl, onConnect }) => {
    if (this.closed) throw new Error('the connection is closed');
    // TLS server name indication (SNI) takes a host name, never an IP address.
    const servername = isIP(host) ? {} : { servername: host };
    const socket = ssl
      ? connectSecurely({ host, port, ...servername, ...ssl }, onConnect)
      : connect({ host, port }, onConnect);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    this.sockets.add(socket);
    socket.once('close', () => this.sockets.delete(socket));
    const id = this.nextSocketId++;
    const write = socket.write.bind(socket) as (...args: unknown[]) => boolean;
    socket.write = ((...args: unknown[]) => {
      if (Buffer.isBuffer(args[0])) this.trackRequest(id, args[0]);
      return write(...args);
    }) as Socket['write'];
    const frames = new ResponseFrames();
    // This listener must run before the kafkajs listener, which may finish the send.
    socket.on('data', (chunk: Buffer) => {
      for (const frame of frames.push(chunk)) this.trackResponse(id, frame);
    });
    return socket;
  };

  private trackRequest(socket: number, request: Buffer): void {
    if (request.length < HEADER_BYTES || request.readInt16BE(API_KEY_AT) !== PRODUCE) return;
    for (const send of this.sends) {
      if (!send.fingerprints.every((bytes) => request.includes(bytes))) continue;
      send.pendingRequests.add(`${socket}#${request.readInt32BE(CORRELATION_AT)}`);
      send.phase = 'written';
    }
  }

  private trackResponse(socket: number, frame: Buffer): void {
    const request = `${socket}#${readCorrelationId(frame)}`;
    for (const send of this.sends) {
      if (!send.pendingRequests.delete(request)) continue;
      send.codes.add(readErrorCode(frame));
      send.appended ||= mayBeAppended(frame);
      if (send.pendingRequests.size > 0) continue;
      send.phase = 'answered';
      send.onResponse?.();
    }
  }
}
