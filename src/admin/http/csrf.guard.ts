/**
 * Protects the admin API from cross-site request forgery (CSRF), which matters if the application authenticates by
 * cookie. This guard runs before the application's guards. It rejects writes from untrusted origins. It also requires
 * JSON bodies, because a browser sends JSON to another origin only after a CORS preflight.
 */
import { Inject, Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { ADMIN_HTTP, type AdminHttpConfig } from './route_settings.js';
import { adminError } from './admin_error.js';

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
    for (const [name, value] of RESPONSE_HEADERS) httpAdapter.setHeader(http.getResponse(), name, value);
    if (!isRead(method) && isUntrustedOrigin(headers, this.config.origins)) {
      throw adminError(
        403,
        'foreign_origin',
        'write requests from another origin are not allowed; add trusted origins to the option `origins`',
      );
    }
    if (hasBody(headers) && !JSON_TYPE.test(headerValue(headers['content-type']))) {
      throw adminError(415, 'unsupported_media_type', 'expected a body of the type application/json');
    }
    return true;
  }
}

/** Responses can contain job payloads, so browsers must not cache them or interpret them as HTML or scripts. */
const RESPONSE_HEADERS = [
  ['Cache-Control', 'no-store'],
  ['X-Content-Type-Options', 'nosniff'],
] as const;

export const isRead = (method: string): boolean => method === 'GET' || method === 'HEAD';

const JSON_TYPE = /^application\/json\s*(;|$)/i;

/**
 * Checks whether a browser sent the request from an untrusted origin. Modern browsers send the header `Sec-Fetch-Site`,
 * and older browsers only `Origin`. Other clients send neither header and are allowed.
 */
export function isUntrustedOrigin(headers: Headers, trusted: readonly string[]): boolean {
  const origin = headerValue(headers['origin']);
  if (trusted.includes(origin)) return false;
  const site = headerValue(headers['sec-fetch-site']);
  if (site !== '') return site !== 'same-origin' && site !== 'none';
  return origin !== '' && hostOf(origin) !== headerValue(headers['host']).toLowerCase();
}

const hostOf = (origin: string): string | undefined => (URL.canParse(origin) ? new URL(origin).host : undefined);

const hasBody = (headers: Headers): boolean =>
  headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;

const headerValue = (header: string | string[] | undefined): string => (typeof header === 'string' ? header : '');
