/**
 * Wakes the workers after a commit. A wake-up hint lists the targets and partitions that have new jobs. This pod's
 * lanes get the hint directly. Other pods get it through Redis pub/sub, if Redis is configured, and do not forward it.
 *
 * A lost hint only delays jobs until the next poll. Hints therefore never block or fail a commit, and are not buffered
 * while Redis is unavailable.
 */
import { Inject, Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import { RedisConnection } from '../../common/redis/redis_connection.js';
import { Signal } from '../../common/async/in_process_notification.js';
import { cellOf, JobsEvents, type HintedCell } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { POD, type Pod } from '../pod/pod_identity.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { decodeWake, encodeWake, PendingCells, wakeChannel } from './wake_up_message.js';

@Injectable()
export class WakeUp implements OnApplicationBootstrap, OnApplicationShutdown {
  /** Notifies each lane of the targets and partitions that may have due jobs, whichever pod enqueued them. */
  readonly hinted: Readonly<Record<JobLane, Signal<readonly HintedCell[] | 'all'>>>;
  /** Fires when this pod's admin API cancels a RUNNING job. Other pods learn of the cancellation from the database. */
  readonly cancelRequested: Signal<string>;
  private readonly channel: string;
  private readonly pending = new PendingCells();
  private publisher: RedisConnection | undefined;
  private subscriber: RedisConnection | undefined;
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

  /**
   * Connects to Redis to publish wake-up hints. Pods that only enqueue connect too, so that they can wake the workers.
   * With `workers: 'manual'` nothing runs in the background, so no connection is needed.
   */
  onApplicationBootstrap(): void {
    const { hints, workers, redis } = this.config;
    if (hints === 'off' || workers === 'manual' || !redis.url) return;
    this.publisher = new RedisConnection(
      redis.url,
      // Only the publisher reports its connection state. The subscriber uses the same Redis and would repeat the
      // events.
      (state, error) => this.events.emit({ type: 'redis_state', use: 'wake_up', state, error }),
      { connectionName: 'sidelane-wake' },
    );
  }

  /** Subscribes to wake-up hints from other pods. Call it only on a pod that runs jobs. */
  subscribe(): void {
    if (!this.publisher) return;
    const link = new RedisConnection(this.config.redis.url, () => undefined, { connectionName: 'sidelane-listen' });
    this.subscriber = link;
    link.client.on('message', (_channel, text) => this.onMessage(text));
    // Subscribe after every reconnect. Ignore connection errors, because the next connection subscribes again. Report
    // only errors that Redis itself returns. They mean that the Redis user may publish but not subscribe.
    link.client.on('ready', () => {
      link.client.subscribe(this.channel).catch((error: Error) => {
        if (error.name === 'ReplyError') this.events.emit({ type: 'loop_failed', loop: 'wake_up', error });
      });
    });
  }

  /** Stops receiving wake-up hints. Called during shutdown. */
  unsubscribe(): void {
    this.subscriber?.close();
  }

  onApplicationShutdown(): void {
    this.unsubscribe();
    this.publisher?.close();
    this.publisher = undefined;
  }

  /** Wakes the lanes for jobs that were just committed or became runnable again, so they need not wait for a poll. */
  committed(jobs: readonly HintedCell[]): void {
    if (this.config.hints === 'off') return;
    const cells = jobs.map(cellOf);
    this.notifyLanes(cells);
    if (!this.publisher?.up) return;
    this.pending.add(cells);
    // Publish after the other after-commit callbacks have run, so that all wake-up hints of a commit share one message.
    if (!this.publishing) setImmediate(() => void this.publish());
  }

  /**
   * Publishes the pending wake-up hints to Redis, one message at a time. Hints that are added while a message is being
   * sent go into the next message. `PendingCells` limits the size of a message.
   */
  private async publish(): Promise<void> {
    if (this.publishing) return;
    this.publishing = true;
    try {
      while (!this.pending.empty && this.publisher?.up) {
        const text = encodeWake({ from: this.pod.id, cells: this.pending.take() });
        await this.publisher.client.publish(this.channel, text);
      }
    } catch {
      // Redis is unavailable or rejected the message. The other pods find the jobs with their next poll.
    } finally {
      this.publishing = false;
      this.pending.take();
    }
  }

  private onMessage(text: string): void {
    const message = decodeWake(text);
    if (!message) this.events.emit({ type: 'hint_ignored' });
    else if (message.from !== this.pod.id) this.notifyLanes(message.cells === 'all' ? 'all' : [...message.cells]);
  }

  private notifyLanes(cells: HintedCell[] | 'all'): void {
    this.events.emit({ type: 'hinted', cells });
    for (const lane of Object.values(JobLane)) {
      const laneCells = cells === 'all' ? cells : cells.filter((cell) => cell.lane === lane);
      if (laneCells.length > 0) this.hinted[lane].send(laneCells);
    }
  }
}
