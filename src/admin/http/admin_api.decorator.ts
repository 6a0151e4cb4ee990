/** Makes a class a controller of the admin API: its path, version, guard, error body and OpenAPI description in one. */
import { applyDecorators, Controller, UseFilters, UseGuards, UseInterceptors } from '@nestjs/common';
import {
  ApiBadRequestResponse,
  ApiConflictResponse,
  ApiForbiddenResponse,
  ApiNotFoundResponse,
  ApiPayloadTooLargeResponse,
  ApiSecurity,
  ApiServiceUnavailableResponse,
  ApiTags,
  ApiUnauthorizedResponse,
  ApiUnsupportedMediaTypeResponse,
} from '@nestjs/swagger';
import { AdminErrorBody } from './error.dto.js';
import { AdminErrorFilter } from './error.filter.js';
import { AdminGuard } from './admin.guard.js';
import { AdminPatience } from './database_timeout.js';
import { AdminRequestGuard } from './request.guard.js';

/**
 * Name of the security scheme that the admin routes ask for. Only the host knows what its guards look at:
 * `new DocumentBuilder().addBearerAuth({ type: 'http' }, ADMIN_SECURITY)`.
 */
export const ADMIN_SECURITY = 'admin';

/** The routes of an admin API under `path`, version 1. The host chooses the global prefix and the way of versioning. */
export function AdminApi({ path, tag }: { path: string; tag: string }): ClassDecorator {
  return applyDecorators(
    Controller({ path, version: '1' }),
    UseGuards(AdminRequestGuard, AdminGuard),
    UseInterceptors(AdminPatience),
    UseFilters(AdminErrorFilter),
    ApiTags(tag),
    ApiSecurity(ADMIN_SECURITY),
    ApiBadRequestResponse({
      type: AdminErrorBody,
      description: 'The request is not valid; nothing was read or changed',
      example: { statusCode: 400, code: 'invalid_input', message: ['limit must not be greater than 100'] },
    }),
    ApiUnauthorizedResponse({
      type: AdminErrorBody,
      description: 'A guard of the host does not know who asks',
      example: { statusCode: 401, code: 'unauthorized', message: ['a bearer token is needed'] },
    }),
    ApiForbiddenResponse({
      type: AdminErrorBody,
      description: 'Not an administrator, or no guard is configured; `foreign_origin`: a page of another origin',
      example: { statusCode: 403, code: 'forbidden', message: ['this needs an administrator'] },
    }),
    ApiPayloadTooLargeResponse({
      type: AdminErrorBody,
      description: 'The body is larger than the host takes',
      example: { statusCode: 413, code: 'payload_too_large', message: ['request entity too large'] },
    }),
    ApiUnsupportedMediaTypeResponse({
      type: AdminErrorBody,
      description: 'The body is not JSON',
      example: {
        statusCode: 415,
        code: 'unsupported_media_type',
        message: ['expected a body of the type application/json'],
      },
    }),
    ApiServiceUnavailableResponse({
      type: AdminErrorBody,
      description:
        'The database cannot be reached (`unavailable`), or did not say whether it was done (`commit_unknown`)',
      example: { statusCode: 503, code: 'unavailable', message: ['what this needs cannot be reached'] },
    }),
  );
}

/** Describes the 404 of a route that names one thing in its path. */
export function ApiUnknown(description: string): MethodDecorator {
  const example = { statusCode: 404, code: 'not_found', message: ['nothing has this name or id'] };
  return ApiNotFoundResponse({ type: AdminErrorBody, description, example });
}

/** Describes the 409 of a route that changes one thing: its state is another, or somebody else was faster. */
export function ApiLost(description: string, code = 'invalid_status'): MethodDecorator {
  const example = { statusCode: 409, code, message: ['it is not in the state that this expects'] };
  return ApiConflictResponse({ type: AdminErrorBody, description, example });
}
