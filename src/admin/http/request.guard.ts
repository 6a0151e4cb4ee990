/**
 * Looks at every admin request before the host's guards do. Where those let a cookie pass, a page of somebody else could
 * act in the name of an admin who opens it: the browser sends the cookie along. So no foreign page may change anything,
 * and a body must be JSON, which a browser sends to another origin only if that allows it.
 */
import { Inject, Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { ADMIN_HTTP, type AdminHttpConfig } from './config.js';
import { adminError } from './error.js';

type Headers = Readonly<Record<string, string | string[] | undefined>>;

@Injectable()
export class AdminRequestGuard implements CanActivate {
  constructor(
    @Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
  ) {}

  canActivate(context: ExecutionContext): boolean {
    const http = context.switchToHttp();
    const { method, headers } = http.getRequest<{ method: string; headers: Headers }>();
    const { httpAdapter } = this.host;
    for (const [name, value] of ANSWER_HEADERS) httpAdapter.setHeader(http.getResponse(), name, value);
    if (!isRead(method) && isForeign(headers, this.config.origins)) {
      throw adminError(403, 'foreign_origin', 'a page of another origin may not do this (option `origins`)');
    }
    if (hasBody(headers) && !JSON_TYPE.test(textOf(headers['content-type']))) {
      throw adminError(415, 'unsupported_media_type', 'expected a body of the type application/json');
    }
    return true;
  }
}

/** Answers hold payloads: no cache keeps them, and no browser takes them for a page or a script. */
const ANSWER_HEADERS = [
  ['Cache-Control', 'no-store'],
  ['X-Content-Type-Options', 'nosniff'],
] as const;

/** Changes nothing, whoever asks. */
export const isRead = (method: string): boolean => method === 'GET' || method === 'HEAD';

const JSON_TYPE = /^application\/json\s*(;|$)/i;

/** Browsers of the last years send `Sec-Fetch-Site`, older ones `Origin`; programs that are none send neither. */
export function isForeign(headers: Headers, trusted: readonly string[]): boolean {
  const origin = textOf(headers['origin']);
  if (trusted.includes(origin)) return false;
  const site = textOf(headers['sec-fetch-site']);
  if (site !== '') return site !== 'same-origin' && site !== 'none';
  return origin !== '' && hostOf(origin) !== textOf(headers['host']).toLowerCase();
}

const hostOf = (origin: string): string | undefined => (URL.canParse(origin) ? new URL(origin).host : undefined);

const hasBody = (headers: Headers): boolean =>
  headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;

const textOf = (header: string | string[] | undefined): string => (typeof header === 'string' ? header : '');
