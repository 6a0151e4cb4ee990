/** Decorators that give admin controllers their path, version, guards, error format and OpenAPI responses. */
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
import { AdminErrorBody } from './error_response.dto.js';
import { AdminErrorFilter } from './error.filter.js';
import { AdminGuard } from './authorization.guard.js';
import { DatabaseTimeoutInterceptor } from './database_timeout.js';
import { AdminRequestGuard } from './csrf.guard.js';

/**
 * The name of the OpenAPI security scheme that the admin routes refer to. Define the scheme to match your guards:
 * `new DocumentBuilder().addBearerAuth({ type: 'http' }, ADMIN_SECURITY)`.
 */
export const ADMIN_SECURITY = 'admin';

/** Declares an admin controller at `path`, version 1. The application sets the global prefix and versioning type. */
export function AdminApi({ path, tag }: { path: string; tag: string }): ClassDecorator {
  return applyDecorators(
    Controller({ path, version: '1' }),
    UseGuards(AdminRequestGuard, AdminGuard),
    UseInterceptors(DatabaseTimeoutInterceptor),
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
      description: "The application's guard could not authenticate the caller",
      example: { statusCode: 401, code: 'unauthorized', message: ['a bearer token is needed'] },
    }),
    ApiForbiddenResponse({
      type: AdminErrorBody,
      description:
        'Access is denied or no guard is configured (`forbidden`), or the request is from an untrusted origin (`foreign_origin`)',
      example: { statusCode: 403, code: 'forbidden', message: ['administrator access is required'] },
    }),
    ApiPayloadTooLargeResponse({
      type: AdminErrorBody,
      description: "The body exceeds the application's size limit",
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
        'The database is unavailable (`unavailable`), or did not confirm whether the change was applied (`commit_unknown`)',
      example: { statusCode: 503, code: 'unavailable', message: ['the database is unavailable'] },
    }),
  );
}

/** Documents a route's 404 response in OpenAPI. */
export function ApiNotFound(description: string): MethodDecorator {
  const example = { statusCode: 404, code: 'not_found', message: ['no job has this id'] };
  return ApiNotFoundResponse({ type: AdminErrorBody, description, example });
}

/** Documents a route's 409 response in OpenAPI: the resource is in the wrong state or was changed concurrently. */
export function ApiConflict(description: string, code = 'invalid_status'): MethodDecorator {
  const example = { statusCode: 409, code, message: ['the resource is not in the expected state'] };
  return ApiConflictResponse({ type: AdminErrorBody, description, example });
}
