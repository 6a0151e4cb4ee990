/**
 * One connection to Redis, which may be away at any time. It reconnects by itself and reports each change of its state
 * once. A command that cannot be sent, or whose connection breaks, fails at once: queued commands would fill the memory
 * while Redis is away, and go out late when it returns.
 */
import type * as ioredis from 'ioredis';
import type { Redis, RedisOptions } from 'ioredis';
import { loadPackage } from '../setup/optional_peers.js';

export type LinkState = 'up' | 'down';

const CONNECT_MS = 5_000;
/** When a command stays without an answer for this long, the connection is given up. */
const SILENCE_MS = 5_000;
const KEEP_ALIVE_MS = 10_000;
/** How long a socket may take to close after the engine gave it up. */
const END_MS = 100;
const MAX_RETRY_MS = 2_000;

/** For every connection to Redis, also those that Bull opens itself. */
export const SAFE_REDIS: RedisOptions = {
  connectTimeout: CONNECT_MS,
  disconnectTimeout: END_MS,
  keepAlive: KEEP_ALIVE_MS,
  disableClientInfo: true,
  // A master that became a replica keeps its connections: whoever stays would be refused for ever.
  reconnectOnError: ({ message }) => message.includes('READONLY'),
  retryStrategy: (times) => Math.min(50 * 2 ** Math.min(times, 10), MAX_RETRY_MS),
};

export class RedisLink {
  readonly client: Redis;
  /** Resolves when the first attempt to connect has succeeded or failed. */
  readonly tried: Promise<void>;
  /** Undefined until the first attempt has ended. */
  state: LinkState | undefined;
  lastError: Error | undefined;
  private closed = false;
  private firstEnd = (): void => undefined;

  constructor(
    url: string,
    private readonly onState: (state: LinkState, error?: unknown) => void,
    options: RedisOptions = {},
  ) {
    this.tried = new Promise((resolve) => void (this.firstEnd = resolve));
    const { Redis } = loadPackage<typeof ioredis>('ioredis', 'the option redis.url');
    this.client = new Redis(url, {
      ...SAFE_REDIS,
      enableOfflineQueue: false,
      maxRetriesPerRequest: 0,
      autoResendUnfulfilledCommands: false,
      autoResubscribe: false,
      socketTimeout: SILENCE_MS,
      ...options,
    });
    forgetSilenceAtClose(this.client);
    this.client.on('error', (error) => void (this.lastError = withoutCommand(error)));
    this.client.on('ready', () => this.change('up'));
    this.client.on('close', () => this.change('down'));
  }

  /** Whether a command sent now has a connection. */
  get up(): boolean {
    return this.state === 'up' && this.client.status === 'ready';
  }

  /** Ends the connection now; commands without an answer fail. */
  close(): void {
    this.closed = true;
    this.client.disconnect();
    this.firstEnd();
  }

  private change(state: LinkState): void {
    if (this.closed) return;
    const before = this.state;
    this.state = state;
    this.firstEnd();
    if (state === before) return;
    this.onState(state, state === 'down' ? (this.lastError ?? new Error('the connection was closed')) : undefined);
    if (state === 'up') this.lastError = undefined;
  }
}

/**
 * ioredis watches for a silent server with a timer, which it does not stop when the connection breaks. That timer would
 * end the next connection, however healthy, and until then nothing would watch the new connection.
 */
export function forgetSilenceAtClose(client: Redis): void {
  const timed = client as unknown as { socketTimeoutTimer: NodeJS.Timeout | undefined };
  client.on('close', () => {
    clearTimeout(timed.socketTimeoutTimer);
    timed.socketTimeoutTimer = undefined;
  });
}

/** ioredis attaches the failed command to its errors: a password or a payload in it must not reach a log. */
function withoutCommand({ name, message }: Error): Error {
  const error = new Error(message || name);
  error.name = name;
  return error;
}
