/**
 * Notifies the subscribers of `/events` when jobs or targets change. All subscribers on a pod share one database poll
 * per second. Without subscribers, the pod does not poll.
 */
import { Inject, Injectable, type OnModuleDestroy } from '@nestjs/common';
import { Observable, type Subscriber } from 'rxjs';
import type * as Api from '../../contract/index.js';
import { CLOCK, type Clock, type Timer } from '../../../common/ports/clock.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readChangeTokens } from '../../store/change_feed.store.js';

const POLL_INTERVAL_MS = 1_000;
/**
 * If nothing changes, the last event is sent again at this interval. This keeps the stream open, because proxies
 * typically close a connection that is idle for a minute.
 */
const KEEP_ALIVE_MS = 15_000;

export interface ChangeFeedEvent {
  type: 'pulse';
  data: Api.ChangeNotification<Date>;
}

@Injectable()
export class ChangeFeed implements OnModuleDestroy {
  private readonly subscribers = new Set<Subscriber<ChangeFeedEvent>>();
  private last: ChangeFeedEvent | undefined;
  private timer: Timer | undefined;
  private isPolling = false;

  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /** Emits the current change tokens (values that differ after the data has changed), and then every update to them. */
  watch(): Observable<ChangeFeedEvent> {
    return new Observable((subscriber) => {
      this.subscribers.add(subscriber);
      if (this.last && this.timer) subscriber.next(this.last);
      else void this.poll();
      return () => {
        this.subscribers.delete(subscriber);
        if (this.subscribers.size === 0) this.stopPolling();
      };
    });
  }

  /**
   * Returns the current change tokens (values that differ after the data has changed). While the feed has subscribers,
   * this method reuses the result of the last poll and sends no query.
   */
  async currentTokens(): Promise<Api.ChangeTokens> {
    return this.last && this.timer ? this.last.data : readChangeTokens(this.collections);
  }

  /** Closes all event streams, because an open response would block the HTTP server's shutdown. */
  onModuleDestroy(): void {
    for (const subscriber of this.subscribers) subscriber.complete();
    this.stopPolling();
  }

  private stopPolling(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.last = undefined;
  }

  private async poll(): Promise<void> {
    if (this.isPolling) return;
    this.isPolling = true;
    // Ignore a failed read. Subscribers lose nothing: while the database is unavailable, they cannot reload their data.
    const tokens = await readChangeTokens(this.collections).catch(() => undefined);
    this.isPolling = false;
    if (this.subscribers.size === 0) return;
    if (tokens) this.emit({ type: 'pulse', data: { ...tokens, at: this.clock.now() } });
    this.timer = this.clock.after(POLL_INTERVAL_MS, () => void this.poll());
  }

  private emit(event: ChangeFeedEvent): void {
    const { at, ...tokens } = event.data;
    const { at: lastEmittedAt, ...previous } = this.last?.data ?? {};
    const idleMs = lastEmittedAt ? at.getTime() - lastEmittedAt.getTime() : Infinity;
    if (idleMs < KEEP_ALIVE_MS && JSON.stringify(tokens) === JSON.stringify(previous)) return;
    this.last = event;
    for (const subscriber of this.subscribers) subscriber.next(event);
  }
}
