/**
 * Caches the responses of expensive GET routes for a few seconds. Ten admins who watch the same incident then cause the
 * same database load as one admin.
 *
 * A client gets cached responses only if it asks for them, with the header `Cache-Control: max-age=15`. After an admin
 * action, the console omits that header for 15 s. The admin therefore never sees a response that was cached before the
 * action, on any pod.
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
import { ChangeFeed } from '../services/status/change_feed.service.js';

interface CachePolicy {
  readonly fresh_ms: number;
  /**
   * A longer cache lifetime for quiet periods. After `fresh_ms`, a response stays valid up to this age, until a job
   * becomes DEAD, an admin makes a change, or a target is paused or resumed.
   */
  readonly idle_ms?: number;
}

/** Default cache lifetime. Shorter than the console's 3 s polling interval, so a single user always gets fresh data. */
const FRESH_MS = 2_500;
/** Cached responses are never served beyond this age. */
const MAX_AGE_MS = 15_000;
/** Limits the cache's memory use: a page of jobs takes about 100 kB. */
const MAX_ENTRIES = 50;

/** Response header with the age of a cached response. Absent on a cache miss. */
const AGE_HEADER = 'Sidelane-Age-Ms';
const POLICY_METADATA = 'sidelane:shared';

interface CacheEntry {
  readonly response: Promise<unknown>;
  /**
   * Opaque values that change when the data changes (see `ChangeTokens`). They were read just before the response was
   * computed. If the current values differ, the response is out of date.
   */
  readonly tokens: Promise<string> | undefined;
  readonly at: number;
}

interface HttpRequest {
  readonly url: string;
  readonly originalUrl?: string;
  readonly headers: Readonly<Record<string, string | undefined>>;
}

@Injectable()
export class ResponseCache implements NestInterceptor {
  /** Keyed by URL path and query string. The oldest entry comes first. */
  private readonly entries = new Map<string, CacheEntry>();

  constructor(
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ChangeFeed) private readonly changeFeed: ChangeFeed,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
  ) {}

  async intercept(context: ExecutionContext, next: CallHandler): Promise<Observable<unknown>> {
    const http = context.switchToHttp();
    const { url, originalUrl: cacheKey = url, headers } = http.getRequest<HttpRequest>();
    const policy = Reflect.getMetadata(POLICY_METADATA, context.getHandler()) as CachePolicy;
    const requested_at = this.clock.monotonic();
    const cached = this.entries.get(cacheKey);
    if (cached && requested_at - cached.at < maxAgeOf(headers) && (await this.isFresh(cached, policy))) {
      this.host.httpAdapter.setHeader(http.getResponse(), AGE_HEADER, String(Math.ceil(requested_at - cached.at)));
      return from(cached.response);
    }
    const newer = this.entries.get(cacheKey);
    if (newer && newer !== cached) return from(newer.response); // a concurrent request has refreshed the entry
    return from(this.load(cacheKey, policy, next));
  }

  private async isFresh({ at, tokens }: CacheEntry, { fresh_ms, idle_ms = 0 }: CachePolicy): Promise<boolean> {
    const age = this.clock.monotonic() - at;
    return age < fresh_ms || (age < idle_ms && (await this.readTokens()) === (await tokens));
  }

  private load(cacheKey: string, { idle_ms }: CachePolicy, next: CallHandler): Promise<unknown> {
    const at = this.clock.monotonic();
    const tokens = idle_ms === undefined ? undefined : this.readTokens();
    const read = (): Promise<unknown> => lastValueFrom(next.handle());
    const entry: CacheEntry = { at, tokens, response: tokens ? tokens.then(read) : read() };
    this.entries.delete(cacheKey);
    this.entries.set(cacheKey, entry);
    for (const [key, { at: cached_at }] of this.entries) {
      if (at - cached_at >= MAX_AGE_MS || this.entries.size > MAX_ENTRIES) this.entries.delete(key);
    }
    // Do not cache errors.
    entry.response.catch(() => this.entries.get(cacheKey) === entry && this.entries.delete(cacheKey));
    return entry.response;
  }

  private async readTokens(): Promise<string> {
    const { dead, changes } = await this.changeFeed.currentTokens();
    return `${dead} ${changes}`;
  }
}

function maxAgeOf({ 'cache-control': cacheControl = '' }: HttpRequest['headers']): number {
  return Number(/(?:^|[\s,])max-age=(\d+)/i.exec(cacheControl)?.[1] ?? 0) * 1_000;
}

/** Enables the response cache on an expensive GET route. The response must not depend on the caller. */
export const Cached = (policy: CachePolicy = { fresh_ms: FRESH_MS }): MethodDecorator =>
  applyDecorators(
    SetMetadata(POLICY_METADATA, policy),
    UseInterceptors(ResponseCache),
    ApiHeader({
      name: 'Cache-Control',
      required: false,
      description: `Send \`max-age=15\` to accept a response that was cached a few seconds ago; \`${AGE_HEADER}\` gives its age. Without this header the cache is bypassed`,
      schema: { type: 'string', example: 'max-age=15' },
    }),
  );
