/**
 * Gives every error of an admin route the same body. An unexpected error is logged and answered with a plain 500: the
 * answer never shows a stack, a query or a value of the database.
 */
import { Catch, HttpException, Inject, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { CommitUnknownError, errorText, fieldOf, InvalidInputError, RowLockedError, stackOf } from '../../common/errors.js';
import { say } from '../../common/host_log.js';
import { isDatabaseAway } from '../../common/mongo/unavailable.js';
import { AdminError } from './error.js';
import type { AdminErrorBody } from './error.dto.js';

/** Error messages repeat names that the caller sent, and a caller may send thousands. */
const MAX_MESSAGES = 20;
const MAX_MESSAGE_CHARS = 300;

const MAY_BE_DONE = 'the database did not say whether this was done: look before doing it again';

const AWAY = 'what this needs cannot be reached: nothing, or not all of it, was done';

const CODES: Readonly<Record<number, string>> = {
  400: 'invalid_input',
  401: 'unauthorized',
  403: 'forbidden',
  404: 'not_found',
  409: 'conflict',
  413: 'payload_too_large',
  415: 'unsupported_media_type',
  429: 'too_many_requests',
};

@Catch()
export class AdminErrorFilter implements ExceptionFilter {
  constructor(@Inject(HttpAdapterHost) private readonly host: HttpAdapterHost) {}

  catch(error: unknown, context: ArgumentsHost): void {
    this.answer(error, context.switchToHttp().getResponse());
  }

  answer(error: unknown, response: unknown): void {
    const body = adminErrorBody(error);
    if (body.statusCode >= 500) {
      say('error', `admin request failed: ${errorText(error)}`, stackOf(error));
    }
    const { httpAdapter } = this.host;
    if (httpAdapter.isHeadersSent(response)) return httpAdapter.end(response) as void;
    httpAdapter.reply(response, body, body.statusCode);
  }
}

export function adminErrorBody(error: unknown): AdminErrorBody {
  if (error instanceof AdminError) return bodyOf(error.getStatus(), error.code, error.messages);
  if (error instanceof InvalidInputError) return bodyOf(400, error.code, [error.message]);
  // An admin who reads "failed" tries again, and a second "run now" would be a second run.
  if (error instanceof CommitUnknownError) return bodyOf(503, error.code, [MAY_BE_DONE]);
  if (error instanceof RowLockedError) return bodyOf(409, error.code, [error.message]);
  if (isDatabaseAway(error)) return bodyOf(503, 'unavailable', [AWAY]);
  if (error instanceof HttpException) {
    const status = error.getStatus();
    return status >= 500 ? internal(status) : bodyOf(status, codeOf(status), messagesOf(error));
  }
  const refused = refusedBefore(error);
  if (refused !== undefined) return bodyOf(refused, codeOf(refused), [errorText(error)]);
  return internal(500);
}

/** The status that Express and its parsers have given to what never reached a route. */
function refusedBefore(error: unknown): number | undefined {
  if (error instanceof URIError) return 400;
  return fieldOf(error, 'expose') === true ? Number(fieldOf(error, 'status')) : undefined;
}

function internal(status: number): AdminErrorBody {
  return bodyOf(status, 'internal_error', ['the request failed']);
}

function bodyOf(statusCode: number, code: string, messages: readonly string[]): AdminErrorBody {
  const message = messages.slice(0, MAX_MESSAGES).map((text) => text.slice(0, MAX_MESSAGE_CHARS).toWellFormed());
  return { statusCode, code, message };
}

function codeOf(status: number): string {
  return CODES[status] ?? 'refused';
}

/** Nest's exceptions carry one text or a list. */
function messagesOf(error: HttpException): string[] {
  const response = error.getResponse();
  const message: unknown = typeof response === 'string' ? response : (response as { message?: unknown }).message;
  return Array.isArray(message) ? message.map(String) : [typeof message === 'string' ? message : error.message];
}
