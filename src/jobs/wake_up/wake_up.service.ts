/**
 * Sends hints: a commit wakes the lanes of this pod at once, and those of other pods through Redis pub/sub, where Redis
 * is configured. A lost hint costs the wait for a poll and nothing else (invariant 12). So nothing here makes a commit
 * wait or fail, and nothing is kept for a Redis that is away. Hints of other pods are not passed on.
 */
import { Inject, Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { RedisLink } from '../../common/redis/redis_link.js';
import { Signal } from '../../common/async/signal.js';
import { cellOf, JobsEvents, type HintedCell } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { POD, type Pod } from '../pod/pod.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { decodeWake, encodeWake, PendingCells, wakeChannel } from './wake_message.js';

@Injectable()
export class WakeUp implements OnApplicationBootstrap, OnApplicationShutdown {
  /** Tells a lane which of its cells may have due rows, on whichever pod these were enqueued. */
  readonly hinted: Readonly<Record<JobLane, Signal<readonly HintedCell[] | 'all'>>>;
  /** Sent when this pod handles an admin's cancel of a RUNNING row. Other pods read the request from the database. */
  readonly cancelRequested: Signal<string>;
  private readonly channel: string;
  private readonly pending = new PendingCells();
  private publisher: RedisLink | undefined;
  private subscriber: RedisLink | undefined;
  private publishing = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) collections: JobsCollections,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {
    this.channel = wakeChannel(collections.jobs.dbName);
    const onError = (error: unknown): void => events.emit({ type: 'loop_failed', loop: 'wake_up', error });
    this.hinted = { fast: new Signal(onError), long: new Signal(onError) };
    this.cancelRequested = new Signal(onError);
  }

  /** Connects also on pods that only enqueue: they wake others. Not in `manual` mode, where nothing runs by itself. */
  onApplicationBootstrap(): void {
    const { hints, workers, redis } = this.config;
    if (hints === 'off' || workers === 'manual' || !redis.url) return;
    this.publisher = new RedisLink(
      redis.url,
      // Reported for this connection only: the other one goes to the same Redis, and would report the same.
      (state, error) => this.events.emit({ type: 'redis_state', use: 'wake_up', state, error }),
      { connectionName: 'sidelane-wake' },
    );
  }

  /** Receives hints of other pods from now on. Only for a pod whose lanes run. */
  listen(): void {
    if (!this.publisher) return;
    const link = new RedisLink(this.config.redis.url, () => undefined, { connectionName: 'sidelane-listen' });
    this.subscriber = link;
    link.client.on('message', (_channel, text) => this.heard(text));
    // Subscribes on every new connection. If that fails, the connection has broken, and the next one subscribes. Unless Redis
    // has answered: it lets its user send and not listen.
    link.client.on('ready', () => {
      link.client.subscribe(this.channel).catch((error: Error) => {
        if (error.name === 'ReplyError') this.events.emit({ type: 'loop_failed', loop: 'wake_up', error });
      });
    });
  }

  /** Receives no more hints: the pod stops. */
  deafen(): void {
    this.subscriber?.close();
  }

  onApplicationShutdown(): void {
    this.deafen();
    this.publisher?.close();
    this.publisher = undefined;
  }

  /** Rows were committed, or may run again: wakes their lanes, which would otherwise find them with the next poll. */
  committed(rows: readonly HintedCell[]): void {
    if (this.config.hints === 'off') return;
    const cells = rows.map(cellOf);
    this.hint(cells);
    if (!this.publisher?.up) return;
    this.pending.add(cells);
    // Sent after the commit's other hooks, so that the cells they announce are in the same message.
    if (!this.publishing) setImmediate(() => void this.publish());
  }

  /** Sends one message at a time. Cells of later commits collect in `pending`, which is bounded. */
  private async publish(): Promise<void> {
    if (this.publishing) return;
    this.publishing = true;
    try {
      while (!this.pending.empty && this.publisher?.up) {
        const text = encodeWake({ from: this.pod.id, cells: this.pending.take() });
        await this.publisher.client.publish(this.channel, text);
      }
    } catch {
      // Redis went away or refuses: the other pods find the rows with their next poll.
    } finally {
      this.publishing = false;
      this.pending.take();
    }
  }

  private heard(text: string): void {
    const message = decodeWake(text);
    if (!message) this.events.emit({ type: 'hint_ignored' });
    else if (message.from !== this.pod.id) this.hint(message.cells === 'all' ? 'all' : [...message.cells]);
  }

  private hint(cells: HintedCell[] | 'all'): void {
    this.events.emit({ type: 'hinted', cells });
    for (const lane of Object.values(JobLane)) {
      const own = cells === 'all' ? cells : cells.filter((cell) => cell.lane === lane);
      if (own.length > 0) this.hinted[lane].send(own);
    }
  }
}
