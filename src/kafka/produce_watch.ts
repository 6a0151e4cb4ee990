/**
 * Watches the client's sockets to see which sends have left this process and what was answered. The client's errors do
 * not tell: after a lost connection it reports the refused reconnect, as if nothing had been sent, and after a broker's
 * error it asks for metadata and reports what went wrong with that. In doubt a send counts as written: an at-most-once
 * row may end as unknown without need, but is never sent twice.
 */
import type { ISocketFactory } from './kafkajs.js';
import { connect, isIP, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { AnswerFrames, correlationOf, mayBeAppended, onlyErrorCode } from './answer_frames.js';
import type { KafkaPhase } from './kafka.errors.js';
import type { KafkaRecord } from './kafka.message.js';

const PRODUCE = 0;
const API_KEY_AT = 4;
const CORRELATION_AT = 8;
const HEADER_BYTES = 12;
const KEEP_ALIVE_MS = 60_000;

export interface WatchedSend {
  phase: KafkaPhase;
  /** Bytes of the send's first record, which tell its request from others: records are not compressed. */
  readonly marks: readonly Buffer[];
  readonly open: Set<string>;
  /** The error codes that brokers answered; `undefined` for an answer about several partitions. */
  readonly codes: Set<number | undefined>;
  /** An answer did not rule out that the records are in a log. */
  appended: boolean;
  /** Called once every request of the send is answered. */
  onAnswered?(): void;
}

export class ProduceWatch {
  private readonly sends = new Set<WatchedSend>();
  private readonly sockets = new Set<Socket>();
  private opened = 0;
  private closed = false;

  begin(record: KafkaRecord): WatchedSend {
    const marks = [record.headers['event_id'] ?? '', record.value].map((text) => Buffer.from(text));
    const send: WatchedSend = { phase: 'send', marks, open: new Set(), codes: new Set(), appended: false };
    this.sends.add(send);
    return send;
  }

  end(send: WatchedSend): void {
    this.sends.delete(send);
  }

  /** Resolves when the send is answered. */
  answer(send: WatchedSend): Promise<void> {
    if (send.phase === 'answered') return Promise.resolve();
    return new Promise((resolve) => (send.onAnswered = resolve));
  }

  /** The broker's error code for this send; undefined without an answer that is about this send alone. */
  codeOf({ phase, codes }: WatchedSend): number | undefined {
    // Codes that differ: another send has an equal record, and nobody can tell which answer belongs to which.
    return phase === 'answered' && codes.size === 1 ? [...codes][0] : undefined;
  }

  /** Ends every socket. With an error, the client's open requests fail at once. */
  destroySockets(error?: Error): void {
    for (const socket of this.sockets) socket.destroy(error);
  }

  /** Refuses new sockets: a call that outlived its deadline would open a connection that nobody closes. */
  close(): void {
    this.closed = true;
  }

  readonly socketFactory: ISocketFactory = ({ host, port, ssl, onConnect }) => {
    if (this.closed) throw new Error('the connection is closed');
    // A name tells a server that has several certificates which one is meant; an address is none.
    const servername = isIP(host) ? {} : { servername: host };
    const socket = ssl
      ? connectSecurely({ host, port, ...servername, ...ssl }, onConnect)
      : connect({ host, port }, onConnect);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    this.sockets.add(socket);
    socket.once('close', () => this.sockets.delete(socket));
    const id = this.opened++;
    const write = socket.write.bind(socket) as (...args: unknown[]) => boolean;
    socket.write = ((...args: unknown[]) => {
      if (Buffer.isBuffer(args[0])) this.written(id, args[0]);
      return write(...args);
    }) as Socket['write'];
    const frames = new AnswerFrames();
    // Before the client reads the answer, since the send may end while the client does.
    socket.on('data', (chunk: Buffer) => {
      for (const frame of frames.push(chunk)) this.answered(id, frame);
    });
    return socket;
  };

  private written(socket: number, request: Buffer): void {
    if (request.length < HEADER_BYTES || request.readInt16BE(API_KEY_AT) !== PRODUCE) return;
    for (const send of this.sends) {
      if (!send.marks.every((mark) => request.includes(mark))) continue;
      send.open.add(`${socket}#${request.readInt32BE(CORRELATION_AT)}`);
      send.phase = 'written';
    }
  }

  private answered(socket: number, frame: Buffer): void {
    const request = `${socket}#${correlationOf(frame)}`;
    for (const send of this.sends) {
      if (!send.open.delete(request)) continue;
      send.codes.add(onlyErrorCode(frame));
      send.appended ||= mayBeAppended(frame);
      if (send.open.size > 0) continue;
      send.phase = 'answered';
      send.onAnswered?.();
    }
  }
}
