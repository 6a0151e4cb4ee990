/**
 * A Redis connection that reconnects automatically and reports each state change once. Commands fail immediately if the
 * connection is down or breaks. They are not queued, because a queue would fill the memory during an outage and send
 * stale commands afterwards.
 */
import type * as ioredis from 'ioredis';
import type { Redis, RedisOptions } from 'ioredis';
import { loadPackage } from '../setup/optional_dependencies.js';

export type RedisConnectionState = 'up' | 'down';

const CONNECT_TIMEOUT_MS = 5_000;
/** The connection is dropped if a command gets no reply for this long. */
const SOCKET_TIMEOUT_MS = 5_000;
const KEEP_ALIVE_MS = 10_000;
/** How long a socket may take to close after `disconnect()`. */
const DISCONNECT_TIMEOUT_MS = 100;
const MAX_RETRY_MS = 2_000;

/** Options for every Redis connection, including those that Bull opens. */
export const BASE_REDIS_OPTIONS: RedisOptions = {
  connectTimeout: CONNECT_TIMEOUT_MS,
  disconnectTimeout: DISCONNECT_TIMEOUT_MS,
  keepAlive: KEEP_ALIVE_MS,
  disableClientInfo: true,
  // A master that is demoted to a replica keeps its connections open and rejects every write, so reconnect.
  reconnectOnError: ({ message }) => message.includes('READONLY'),
  retryStrategy: (times) => Math.min(50 * 2 ** Math.min(times, 10), MAX_RETRY_MS),
};

export class RedisConnection {
  readonly client: Redis;
  /** Resolves when the first attempt to connect has succeeded or failed. */
  readonly firstAttempt: Promise<void>;
  /** Undefined until the first connection attempt has finished. */
  state: RedisConnectionState | undefined;
  lastError: Error | undefined;
  private closed = false;
  private resolveFirstAttempt = (): void => undefined;

  constructor(
    url: string,
    private readonly onState: (state: RedisConnectionState, error?: unknown) => void,
    options: RedisOptions = {},
  ) {
    this.firstAttempt = new Promise((resolve) => void (this.resolveFirstAttempt = resolve));
    const { Redis } = loadPackage<typeof ioredis>('ioredis', 'the option redis.url');
    this.client = new Redis(url, {
      ...BASE_REDIS_OPTIONS,
      enableOfflineQueue: false,
      maxRetriesPerRequest: 0,
      autoResendUnfulfilledCommands: false,
      autoResubscribe: false,
      socketTimeout: SOCKET_TIMEOUT_MS,
      ...options,
    });
    clearSocketTimeoutOnClose(this.client);
    this.client.on('error', (error) => void (this.lastError = withoutCommand(error)));
    this.client.on('ready', () => this.setState('up'));
    this.client.on('close', () => this.setState('down'));
  }

  /** Whether the connection can take a command now. */
  get up(): boolean {
    return this.state === 'up' && this.client.status === 'ready';
  }

  /** Closes the connection immediately. Pending commands fail. */
  close(): void {
    this.closed = true;
    this.client.disconnect();
    this.resolveFirstAttempt();
  }

  private setState(state: RedisConnectionState): void {
    if (this.closed) return;
    const previous = this.state;
    this.state = state;
    this.resolveFirstAttempt();
    if (state === previous) return;
    this.onState(state, state === 'down' ? (this.lastError ?? new Error('the connection was closed')) : undefined);
    if (state === 'up') this.lastError = undefined;
  }
}

/**
 * Works around an ioredis bug: ioredis does not clear its socket timeout timer when a connection breaks. The old timer
 * would close the next connection, even a healthy one. It would also prevent that connection from starting its own
 * timer.
 */
export function clearSocketTimeoutOnClose(client: Redis): void {
  const timed = client as unknown as { socketTimeoutTimer: NodeJS.Timeout | undefined };
  client.on('close', () => {
    clearTimeout(timed.socketTimeoutTimer);
    timed.socketTimeoutTimer = undefined;
  });
}

/** ioredis attaches the failed command to its errors. Remove it, so that no password or payload reaches a log. */
function withoutCommand({ name, message }: Error): Error {
  const error = new Error(message || name);
  error.name = name;
  return error;
}
