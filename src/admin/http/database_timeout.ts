/**
 * Tells an admin within seconds that the database is away: the driver looks for it for half a minute. A request that
 * takes long while the database answers is left alone.
 */
import { Inject, Injectable, type CallHandler, type ExecutionContext, type NestInterceptor } from '@nestjs/common';
import { Observable } from 'rxjs';
import { CommitUnknownError, NoAnswerError } from '../../common/errors.js';
import { answerTimers, type Timer } from '../../common/ports/clock.js';
import { ADMIN_HTTP, type AdminHttpConfig } from './config.js';
import { isRead } from './request.guard.js';

/** A request that takes longer makes us look for the database, again and again. */
const LOOK_AFTER_MS = 1_500;
const ANSWER_MS = 2_000;

@Injectable()
export class AdminPatience implements NestInterceptor {
  constructor(@Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig) {}

  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    const { method } = context.switchToHttp().getRequest<{ method: string }>();
    return new Observable((answer) => {
      const watch = new Watch(this.config.askDatabase, () => answer.error(awayDuring(method)));
      const handler = next.handle().subscribe({
        next: (value) => {
          watch.end(); // a stream of events may go on for hours
          answer.next(value);
        },
        error: (error) => answer.error(error),
        complete: () => answer.complete(),
      });
      return () => {
        watch.end();
        handler.unsubscribe();
      };
    });
  }
}

/** The handler goes on: a change may still be made, once the database is back. */
function awayDuring(method: string): Error {
  const what = 'the database did not answer';
  return isRead(method) ? new NoAnswerError(what, ANSWER_MS) : new CommitUnknownError(what);
}

class Watch {
  private timer: Timer | undefined;
  private ended = false;

  constructor(
    private readonly ask: () => Promise<unknown>,
    private readonly onAway: () => void,
  ) {
    this.wait();
  }

  end(): void {
    this.ended = true;
    this.timer?.cancel();
  }

  private wait(): void {
    this.timer = answerTimers.after(LOOK_AFTER_MS, () => this.look());
  }

  private look(): void {
    const away = (): void => {
      if (this.ended) return;
      this.end();
      this.onAway();
    };
    this.timer = answerTimers.after(ANSWER_MS, away);
    this.ask().then(() => {
      if (this.ended) return;
      this.timer?.cancel();
      this.wait();
    }, away);
  }
}
