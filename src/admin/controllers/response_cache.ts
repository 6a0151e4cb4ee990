/**
 * One answer for all who look at the same: ten people in an incident cost the database what one of them does.
 *
 * Only who says that an older answer will do (`Cache-Control: max-age=15`) is given one. The console does not say so for 15 s
 * after each change: on no pod an admin is shown what was read before it.
 */
import {
  applyDecorators,
  Inject,
  Injectable,
  SetMetadata,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { ApiHeader } from '@nestjs/swagger';
import { from, lastValueFrom, type Observable } from 'rxjs';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { Pulse } from '../services/status/change_feed.service.js';

interface Rule {
  readonly fresh_ms: number;
  /** So old it may be while nothing dies and nobody changes anything. */
  readonly calm_ms?: number;
}

/** A page asks every three seconds at most: somebody who is alone gets no answer twice. */
const FRESH_MS = 2_500;
/** Nothing older is given to anybody. */
const KEPT_MS = 15_000;
/** Most questions whose answers are kept; a page of jobs has some 100 kB. */
const MOST_KEPT = 50;

/** Milliseconds between the reading of an answer and the question that gets it. Missing: it was read for this question. */
const AGE_HEADER = 'Sidelane-Age-Ms';
const RULE = 'sidelane:shared';

interface Known {
  readonly answer: Promise<unknown>;
  /** Of the moment before it was read. */
  readonly marks: Promise<string> | undefined;
  readonly at: number;
}

interface Asking {
  readonly url: string;
  readonly originalUrl?: string;
  readonly headers: Readonly<Record<string, string | undefined>>;
}

@Injectable()
export class SharedAnswers implements NestInterceptor {
  /** By path and query, the newest last. */
  private readonly known = new Map<string, Known>();

  constructor(
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(Pulse) private readonly pulse: Pulse,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
  ) {}

  async intercept(context: ExecutionContext, next: CallHandler): Promise<Observable<unknown>> {
    const http = context.switchToHttp();
    const { url, originalUrl: question = url, headers } = http.getRequest<Asking>();
    const rule = Reflect.getMetadata(RULE, context.getHandler()) as Rule;
    const asked_at = this.clock.monotonic();
    const last = this.known.get(question);
    if (last && asked_at - last.at < maxAgeOf(headers) && (await this.holds(last, rule))) {
      this.host.httpAdapter.setHeader(http.getResponse(), AGE_HEADER, String(Math.ceil(asked_at - last.at)));
      return from(last.answer);
    }
    const newer = this.known.get(question);
    if (newer && newer !== last) return from(newer.answer); // somebody else has asked meanwhile
    return from(this.ask(question, rule, next));
  }

  private async holds({ at, marks }: Known, { fresh_ms, calm_ms = 0 }: Rule): Promise<boolean> {
    const age = this.clock.monotonic() - at;
    return age < fresh_ms || (age < calm_ms && (await this.marks()) === (await marks));
  }

  private ask(question: string, { calm_ms }: Rule, next: CallHandler): Promise<unknown> {
    const at = this.clock.monotonic();
    const marks = calm_ms === undefined ? undefined : this.marks();
    const read = (): Promise<unknown> => lastValueFrom(next.handle());
    const asked: Known = { at, marks, answer: marks ? marks.then(read) : read() };
    this.known.delete(question);
    this.known.set(question, asked);
    for (const [old, { at: then }] of this.known) {
      if (at - then >= KEPT_MS || this.known.size > MOST_KEPT) this.known.delete(old);
    }
    // The next one asks again.
    asked.answer.catch(() => this.known.get(question) === asked && this.known.delete(question));
    return asked.answer;
  }

  private async marks(): Promise<string> {
    const { dead, changes } = await this.pulse.marks();
    return `${dead} ${changes}`;
  }
}

function maxAgeOf({ 'cache-control': said = '' }: Asking['headers']): number {
  return Number(/(?:^|[\s,])max-age=(\d+)/i.exec(said)?.[1] ?? 0) * 1_000;
}

/** For a GET that costs the database much and whose answer is the same for everybody who may ask. */
export const Shared = (rule: Rule = { fresh_ms: FRESH_MS }): MethodDecorator =>
  applyDecorators(
    SetMetadata(RULE, rule),
    UseInterceptors(SharedAnswers),
    ApiHeader({
      name: 'Cache-Control',
      required: false,
      description: `\`max-age=15\`: what was read for somebody else some seconds ago will do; \`${AGE_HEADER}\` says how old it is. Missing: it is read now`,
      schema: { type: 'string', example: 'max-age=15' },
    }),
  );
