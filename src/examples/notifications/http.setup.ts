/** HTTP setup: body limits, a uniform error format, request ids, and request logs without personal data. */
import { Catch, HttpException, Logger, ValidationPipe, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import type { NestExpressApplication } from '@nestjs/platform-express';
import type { NextFunction, Request, Response } from 'express';
import helmet from 'helmet';
import { randomUUID } from 'node:crypto';
import { ADMIN_SECURITY } from '../../entries/admin.js';
import { InvalidInputError } from '../../index.js';
import { toLoggableError } from './loggable_error.js';
import { SETTINGS_TOKEN, type Settings } from './settings.js';

/** `setUpHttp` installs its own size-limited body parser. Webhook signature checks need the raw body. */
export const HTTP_OPTIONS = { bodyParser: false, rawBody: true } as const;
const MAX_DEPTH = 32;
const log = new Logger('http');

/** The application must have been created with `HTTP_OPTIONS`. */
export function setUpHttp(app: NestExpressApplication): void {
  // Disable `upgrade-insecure-requests`, or the console could not load its assets over plain HTTP.
  app.use(helmet({ contentSecurityPolicy: { directives: { upgradeInsecureRequests: null } } }));
  app.use(logRequest);
  app.useBodyParser('json', { limit: '64kb' });
  app.use(rejectUnsafeInput);
  app.useGlobalFilters(new UniformErrorFilter());
  app.useGlobalPipes(new ValidationPipe({ whitelist: true, forbidNonWhitelisted: true, transform: true }));
  if (app.get<Settings>(SETTINGS_TOKEN).APP_ROLE === 'worker') return; // Workers have no API to document.
  const description = new DocumentBuilder().setTitle('Notifications').setVersion('1');
  description.addBearerAuth({ type: 'http' }, ADMIN_SECURITY);
  SwaggerModule.setup('docs', app, () => SwaggerModule.createDocument(app, description.build()));
}

/** Assigns a request id and logs the response. Logs the route pattern, because the URL may contain a recipient. */
function logRequest(request: Request, response: Response, next: NextFunction): void {
  const given = request.header('x-request-id') ?? '';
  const requestId = /^[\w.-]{1,64}$/.test(given) ? given : randomUUID();
  response.locals['requestId'] = requestId;
  response.setHeader('X-Request-Id', requestId);
  const startedAt = process.hrtime.bigint();
  response.on('finish', () => {
    const route = (request.route as { path?: string } | undefined)?.path ?? 'unknown';
    if (route === '/health') return;
    const status = response.statusCode;
    const ms = Number((process.hrtime.bigint() - startedAt) / 1_000_000n);
    const line = JSON.stringify({ msg: 'request', request_id: requestId, method: request.method, route, status, ms });
    log[status >= 500 ? 'error' : status >= 400 ? 'warn' : 'log'](line);
  });
  next();
}

/** Rejects NUL characters and very deep nesting. Legitimate requests contain neither. */
function rejectUnsafeInput({ body, url }: Request, _response: Response, next: NextFunction): void {
  const isUnsafe = (value: unknown, depth = 0): boolean => {
    if (typeof value === 'string') return value.includes('\0');
    if (typeof value !== 'object' || value === null) return false;
    if (depth > MAX_DEPTH) return true;
    return Object.entries(value).some(([name, part]) => isUnsafe(name) || isUnsafe(part, depth + 1));
  };
  const shouldReject = isUnsafe(body) || url.includes('%00');
  next(
    shouldReject
      ? new InvalidInputError('invalid_text', 'the request contains a NUL character or is nested too deeply', 'body')
      : undefined,
  );
}

@Catch()
class UniformErrorFilter implements ExceptionFilter {
  catch(error: unknown, host: ArgumentsHost): void {
    const response = host.switchToHttp().getResponse<Response>();
    const requestId = String(response.locals['requestId']);
    const { statusCode, message, field } = toErrorResponse(error);
    if (statusCode >= 500 && !(error instanceof HttpException)) {
      log.error(JSON.stringify({ msg: 'request failed', request_id: requestId, ...toLoggableError(error) }));
    }
    response.status(statusCode).json({ statusCode, message, ...(field && { field }), requestId });
  }
}

interface ErrorResponse {
  statusCode: number;
  message: unknown;
  field?: string | undefined;
}

function toErrorResponse(error: unknown): ErrorResponse {
  if (error instanceof InvalidInputError) return { statusCode: 400, message: error.message, field: error.field };
  if (error instanceof HttpException) {
    const body = error.getResponse();
    const message = typeof body === 'string' ? body : ((body as { message?: unknown }).message ?? body);
    return { statusCode: error.getStatus(), message };
  }
  const { status, expose } = error as { status?: unknown; expose?: unknown };
  if (status === 413) return { statusCode: 413, message: 'the body is larger than 64 KB' };
  if (expose === true && typeof status === 'number') return { statusCode: status, message: 'the body cannot be read' };
  return { statusCode: 500, message: 'something went wrong' };
}
