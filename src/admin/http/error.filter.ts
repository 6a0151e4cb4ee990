/**
 * Converts every error of an admin route to the standard error body. An unexpected error is logged and returned as a
 * generic 500, so the response never leaks a stack trace, a query or stored data.
 */
import { Catch, HttpException, Inject, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import {
  CommitUnknownError,
  errorText,
  fieldOf,
  InvalidInputError,
  RowLockedError,
  stackOf,
} from '../../common/errors.js';
import { safeLog } from '../../common/non_throwing_logger.js';
import { isDatabaseUnavailable } from '../../common/mongo/database_unavailable.js';
import { AdminError } from './admin_error.js';
import type { AdminErrorBody } from './error_response.dto.js';

/**
 * The maximum number of messages in an error response. Validation returns a message for each invalid field, and a
 * request can contain thousands of fields.
 */
const MAX_MESSAGES = 20;
const MAX_MESSAGE_CHARS = 300;

const COMMIT_UNKNOWN_MESSAGE =
  'the database did not confirm this action, but may have applied it; check before you try again';

const UNAVAILABLE_MESSAGE =
  'the database or another service is unavailable; the request failed, but may be partly applied';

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
    this.respond(error, context.switchToHttp().getResponse());
  }

  respond(error: unknown, response: unknown): void {
    const body = adminErrorBody(error);
    if (body.statusCode >= 500) {
      safeLog('error', `admin request failed: ${errorText(error)}`, stackOf(error));
    }
    const { httpAdapter } = this.host;
    if (httpAdapter.isHeadersSent(response)) return httpAdapter.end(response) as void;
    httpAdapter.reply(response, body, body.statusCode);
  }
}

export function adminErrorBody(error: unknown): AdminErrorBody {
  if (error instanceof AdminError) return bodyOf(error.getStatus(), error.code, error.messages);
  if (error instanceof InvalidInputError) return bodyOf(400, error.code, [error.message]);
  // Tell the admin that the commit may have succeeded. After a plain error, the admin would repeat the action, and
  // repeating "run now" would run the job twice.
  if (error instanceof CommitUnknownError) return bodyOf(503, error.code, [COMMIT_UNKNOWN_MESSAGE]);
  if (error instanceof RowLockedError) return bodyOf(409, error.code, [error.message]);
  if (isDatabaseUnavailable(error)) return bodyOf(503, 'unavailable', [UNAVAILABLE_MESSAGE]);
  if (error instanceof HttpException) {
    const status = error.getStatus();
    return status >= 500 ? internalErrorBody(status) : bodyOf(status, codeOf(status), messagesOf(error));
  }
  const middlewareStatus = middlewareStatusOf(error);
  if (middlewareStatus !== undefined) return bodyOf(middlewareStatus, codeOf(middlewareStatus), [errorText(error)]);
  return internalErrorBody(500);
}

/** Returns the HTTP status of an error that Express or its body parser raised before routing. */
function middlewareStatusOf(error: unknown): number | undefined {
  if (error instanceof URIError) return 400;
  return fieldOf(error, 'expose') === true ? Number(fieldOf(error, 'status')) : undefined;
}

function internalErrorBody(status: number): AdminErrorBody {
  return bodyOf(status, 'internal_error', ['the request failed']);
}

function bodyOf(statusCode: number, code: string, messages: readonly string[]): AdminErrorBody {
  const message = messages.slice(0, MAX_MESSAGES).map((text) => text.slice(0, MAX_MESSAGE_CHARS).toWellFormed());
  return { statusCode, code, message };
}

function codeOf(status: number): string {
  return CODES[status] ?? 'refused';
}

/** The message of a Nest exception is either a string or an array. */
function messagesOf(error: HttpException): string[] {
  const response = error.getResponse();
  const message: unknown = typeof response === 'string' ? response : (response as { message?: unknown }).message;
  return Array.isArray(message) ? message.map(String) : [typeof message === 'string' ? message : error.message];
}
