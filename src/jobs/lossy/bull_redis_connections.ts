/**
 * Opens Bull's Redis connections on demand and closes them at shutdown. Bull's own shutdown would wait for an
 * unavailable Redis and reconnect once more.
 */
import { Inject, Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { clearSocketTimeoutOnClose, RedisConnection, BASE_REDIS_OPTIONS } from '../../common/redis/redis_connection.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';

export type BullConnection = 'client' | 'subscriber' | 'bclient';

/**
 * Bull's blocking connection counts as broken after this long without data. Normally Redis replies at least every 5 s.
 */
const BLOCKING_SOCKET_TIMEOUT_MS = 30_000;

const NO_EVICTION = 'noeviction';

@Injectable()
export class LossyConnections {
  private link: RedisConnection | undefined;
  private readonly others = new Map<BullConnection, Redis>();
  private readonly waiting: (() => void)[] = [];
  private closed = false;
  private checked = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** The connection used to add jobs. Opened on first use. */
  get main(): RedisConnection {
    this.link ??= new RedisConnection(
      this.config.redis.url,
      (state, error) => {
        this.events.emit({ type: 'redis_state', use: 'lossy', state, error });
        if (state === 'up') for (const callback of this.waiting.splice(0)) callback();
        if (state === 'up') void this.checkEvictionPolicy();
      },
      { connectionName: 'sidelane-lossy' },
    );
    return this.link;
  }

  /** Warns once per pod if Redis may evict keys, because waiting jobs could then be lost without being counted. */
  private async checkEvictionPolicy(): Promise<void> {
    if (this.checked) return;
    this.checked = true;
    // The Redis user may lack permission for INFO.
    const memory = await this.main.client.info('memory').catch(() => '');
    const policy = /^maxmemory_policy:(\S+)/m.exec(memory)?.[1] ?? NO_EVICTION;
    if (policy === NO_EVICTION || /^maxmemory:0\s/m.test(memory)) return;
    this.events.emit({
      type: 'setup_warned',
      code: 'redis_evicts',
      off: `Redis removes keys when its memory is full (maxmemory-policy ${policy})`,
      causes: 'lossy jobs vanish uncounted',
      cure: `Set it to ${NO_EVICTION}, or give them a Redis of their own`,
    });
  }

  /** Calls `callback` once Redis is connected, or immediately if it already is. */
  whenUp(callback: () => void): void {
    if (this.main.up) callback();
    else this.waiting.push(callback);
  }

  /** Returns a Redis client of the given type. Bull calls this method whenever it needs a connection. */
  open(type: BullConnection): Redis {
    if (type === 'client') return this.main.client;
    // Bull requires unlimited retries and no ready check on its subscriber and blocking connections. These retries
    // cannot enqueue a job that was already counted as dropped, because jobs are added only through the main
    // connection.
    const client = new Redis(this.config.redis.url, {
      ...BASE_REDIS_OPTIONS,
      enableReadyCheck: false,
      maxRetriesPerRequest: null,
      ...(type === 'bclient' && { socketTimeout: BLOCKING_SOCKET_TIMEOUT_MS }),
    });
    clearSocketTimeoutOnClose(client);
    client.on('error', () => undefined); // the main connection reports errors
    const connect = client.connect.bind(client);
    client.connect = () => (this.closed || !this.others.has(type) ? Promise.reject(new Error('closed')) : connect());
    this.others.set(type, client);
    return client;
  }

  /** Closes the blocking connection, so that no more jobs are fetched. The other connections stay open. */
  stopFetching(): void {
    this.waiting.length = 0;
    const blocking = this.others.get('bclient');
    this.others.delete('bclient');
    blocking?.disconnect();
  }

  /**
   * Waits for pending replies on the main connection, as long as `waitWithTimeout` allows, then closes all connections.
   */
  async close(waitWithTimeout: (reply: Promise<unknown>) => Promise<unknown>): Promise<void> {
    this.closed = true;
    this.waiting.length = 0;
    if (this.link?.up) await waitWithTimeout(this.link.client.ping().catch(() => undefined));
    this.link?.close();
    for (const client of this.others.values()) client.disconnect();
    this.others.clear();
  }
}
