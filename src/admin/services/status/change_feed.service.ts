/**
 * Tells those who watch that something has changed. While anybody does, this pod asks the database once a second, whoever
 * and however many they are; otherwise never.
 */
import { Inject, Injectable, type OnModuleDestroy } from '@nestjs/common';
import { Observable, type Subscriber } from 'rxjs';
import { CLOCK, type Clock, type Timer } from '../../../common/ports/clock.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readMarks, type Marks } from '../../store/change_feed.store.js';

const ASK_MS = 1_000;
/** A proxy closes a connection on which nothing is said for a minute. */
const SILENCE_MS = 15_000;

export interface PulseEvent {
  type: 'pulse';
  data: Marks & { at: Date };
}

@Injectable()
export class Pulse implements OnModuleDestroy {
  private readonly watchers = new Set<Subscriber<PulseEvent>>();
  private last: PulseEvent | undefined;
  private timer: Timer | undefined;
  private asking = false;

  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /** The marks as they are, and again whenever they change. */
  watch(): Observable<PulseEvent> {
    return new Observable((watcher) => {
      this.watchers.add(watcher);
      if (this.last && this.timer) watcher.next(this.last);
      else void this.ask();
      return () => {
        this.watchers.delete(watcher);
        if (this.watchers.size === 0) this.rest();
      };
    });
  }

  /** While anybody watches, as they were a second ago at most, without another question. */
  async marks(): Promise<Marks> {
    return this.last && this.timer ? this.last.data : readMarks(this.collections);
  }

  /** Ends all answers: an open one would hold up the end of the server. */
  onModuleDestroy(): void {
    for (const watcher of this.watchers) watcher.complete();
    this.rest();
  }

  private rest(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.last = undefined;
  }

  private async ask(): Promise<void> {
    if (this.asking) return;
    this.asking = true;
    // While the database is away nothing has changed that anybody could see.
    const marks = await readMarks(this.collections).catch(() => undefined);
    this.asking = false;
    if (this.watchers.size === 0) return;
    if (marks) this.tell({ type: 'pulse', data: { ...marks, at: this.clock.now() } });
    this.timer = this.clock.after(ASK_MS, () => void this.ask());
  }

  private tell(pulse: PulseEvent): void {
    const { at, ...marks } = pulse.data;
    const { at: before, ...known } = this.last?.data ?? {};
    const silent = before ? at.getTime() - before.getTime() : Infinity;
    if (silent < SILENCE_MS && JSON.stringify(marks) === JSON.stringify(known)) return;
    this.last = pulse;
    for (const watcher of this.watchers) watcher.next(pulse);
  }
}
