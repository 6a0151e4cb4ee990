/**
 * Fails an admin request within seconds if the database is unavailable, instead of waiting for the driver's 30 s server
 * selection timeout. A slow request continues as long as the database responds to pings.
 */
import { Inject, Injectable, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import { Observable } from 'rxjs';
import { CommitUnknownError, NoAnswerError } from '../../common/errors.js';
import { replyTimers, type Timer } from '../../common/ports/clock.js';
import { ADMIN_HTTP, type AdminHttpConfig } from './route_settings.js';
import { isRead } from './csrf.guard.js';

/** While a request is pending, the database is pinged at this interval. */
const PING_INTERVAL_MS = 1_500;
const PING_TIMEOUT_MS = 2_000;

@Injectable()
export class DatabaseTimeoutInterceptor implements NestInterceptor {
  constructor(@Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig) {}

  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const { method } = context.switchToHttp().getRequest<{ method: string }>();
    return new Observable((subscriber) => {
      const watchdog = new DatabaseWatchdog(this.config.pingDatabase, () => subscriber.error(unavailableError(method)));
      const handler = next.handle().subscribe({
        next: (value) => {
          watchdog.end(); // stop pinging after the first value: an event stream can stay open for hours
          subscriber.next(value);
        },
        error: (error) => subscriber.error(error),
        complete: () => subscriber.complete(),
      });
      return () => {
        watchdog.end();
        handler.unsubscribe();
      };
    });
  }
}

/**
 * Creates the error for a request during which the database stopped responding. A write request gets "outcome unknown",
 * because its handler keeps running and may commit when the database recovers.
 */
function unavailableError(method: string): Error {
  const message = 'the database did not respond';
  return isRead(method) ? new NoAnswerError(message, PING_TIMEOUT_MS) : new CommitUnknownError(message);
}

class DatabaseWatchdog {
  private timer: Timer | undefined;
  private ended = false;

  constructor(
    private readonly ping: () => Promise<unknown>,
    private readonly onUnavailable: () => void,
  ) {
    this.scheduleCheck();
  }

  end(): void {
    this.ended = true;
    this.timer?.cancel();
  }

  private scheduleCheck(): void {
    this.timer = replyTimers.after(PING_INTERVAL_MS, () => this.check());
  }

  private check(): void {
    const fail = (): void => {
      if (this.ended) return;
      this.end();
      this.onUnavailable();
    };
    this.timer = replyTimers.after(PING_TIMEOUT_MS, fail);
    this.ping().then(() => {
      if (this.ended) return;
      this.timer?.cancel();
      this.scheduleCheck();
    }, fail);
  }
}
