/**
 * Parameter decorators that parse and validate admin requests: `@AdminQuery(Dto)`, `@AdminBody(Dto)` and
 * `@AdminParam(name)`.
 *
 * The query is parsed from the raw URL, bypassing the application's query parser and global pipes. A parser could turn
 * `?status[$ne]=` into a MongoDB operator, and a pipe could turn that object into a string. Fields that the DTO does
 * not declare are rejected with 400 before any database access.
 */
import { createParamDecorator, type ExecutionContext, type Type } from '@nestjs/common';
import { ApiBody, ApiParam, ApiQuery, type ApiParamOptions } from '@nestjs/swagger';
import { plainToInstance } from 'class-transformer';
import { validateSync, type ValidationError } from 'class-validator';
import { adminError, notFound, type AdminError } from './admin_error.js';
import { isPlainText, MAX_TEXT_CHARS } from './field_validators.js';

interface RawRequest {
  url?: string;
  originalUrl?: string;
  body?: unknown;
  params?: Record<string, unknown>;
}

/** The maximum nesting depth of a request body. It keeps validation fast, and no valid body is nested this deeply. */
const MAX_DEPTH = 8;
const FORBIDDEN_NAMES = new Set(['__proto__', 'constructor', 'prototype']);

const requestOf = (context: ExecutionContext): RawRequest => context.switchToHttp().getRequest<RawRequest>();

const Query = createParamDecorator((dto: Type<object>, context: ExecutionContext): object => {
  const { originalUrl, url } = requestOf(context);
  return validateInput(dto, readQuery(originalUrl ?? url ?? ''));
});

const Body = createParamDecorator((dto: Type<object>, context: ExecutionContext): object => {
  const { originalUrl, url, body } = requestOf(context);
  // This route reads only the body, so reject all query parameters. If `?dry_run=true` were silently ignored, the
  // request would make a real change.
  const names = Object.keys(readQuery(originalUrl ?? url ?? ''));
  if (names.length > 0) throw invalidInput(names.map((name) => `${name}: expected in the body, not in the query`));
  return validateInput(dto, readBody(body));
});

export interface AdminParamRule {
  /**
   * The request fails with 404 if the path parameter does not match this pattern. Without a pattern, the parameter can
   * be any non-empty string that MongoDB can store unchanged.
   */
  readonly pattern?: RegExp;
  /** Maximum length in characters. Default: 500. */
  readonly max_chars?: number;
  readonly description?: string;
  readonly example?: string;
}

const Param = createParamDecorator(
  ({ name, rule }: { name: string; rule: AdminParamRule }, context: ExecutionContext): string => {
    const value = requestOf(context).params?.[name];
    if (isPlainText(value, rule.max_chars ?? MAX_TEXT_CHARS) && (rule.pattern?.test(value) ?? true)) return value;
    throw notFound(`${name}: not found`);
  },
);

/** Injects the query string as an instance of `dto`. An unknown, repeated or invalid parameter gives a 400. */
export function AdminQuery(dto: Type<object>): ParameterDecorator {
  return withOpenApi(Query(dto), ApiQuery({ type: dto }));
}

/**
 * Injects the JSON body as an instance of `dto`; a missing body counts as `{}`. An unknown or invalid field, or any
 * query parameter, gives a 400.
 */
export function AdminBody(dto: Type<object>): ParameterDecorator {
  return withOpenApi(Body(dto), ApiBody({ type: dto, required: findValidationErrors(new dto()).length > 0 }));
}

/** Injects a decoded path parameter. A value that violates `rule` gives a 404 without a database query. */
export function AdminParam(name: string, rule: AdminParamRule = {}): ParameterDecorator {
  const options: ApiParamOptions = {
    name,
    type: String,
    ...(rule.description !== undefined && { description: rule.description }),
    ...(rule.example !== undefined && { example: rule.example }),
  };
  return withOpenApi(Param({ name, rule }), ApiParam(options));
}

/** Combines a parameter decorator with its OpenAPI decorator, so that every input is documented. */
function withOpenApi(read: ParameterDecorator, describe: MethodDecorator): ParameterDecorator {
  return (target, key, index) => {
    read(target, key, index);
    if (key !== undefined) describe(target, key, Object.getOwnPropertyDescriptor(target, key)!);
  };
}

function readQuery(url: string): Record<string, unknown> {
  const start = url.indexOf('?');
  const values = Object.create(null) as Record<string, unknown>;
  if (start < 0) return values;
  for (const [name, value] of new URLSearchParams(url.slice(start + 1))) {
    if (name in values) throw invalidInput([`${name}: must not be repeated`]);
    values[name] = value;
  }
  return values;
}

function readBody(body: unknown): Record<string, unknown> {
  if (body === undefined) return {};
  if (typeof body !== 'object' || body === null || Array.isArray(body))
    throw invalidInput(['body: expected an object']);
  return body as Record<string, unknown>;
}

function validateInput(dto: Type<object>, plain: Record<string, unknown>): object {
  rejectIgnoredFields(plain, 0);
  const instance = plainToInstance(dto, plain);
  const errors = findValidationErrors(instance);
  if (errors.length > 0) throw invalidInput(errors.flatMap((error) => messagesOf(error, '')));
  return instance;
}

function findValidationErrors(instance: object): ValidationError[] {
  return validateSync(instance, {
    whitelist: true,
    forbidNonWhitelisted: true,
    forbidUnknownValues: true,
    validationError: { target: false, value: false },
  });
}

/**
 * Rejects fields that validation would silently ignore: class-transformer drops names such as `__proto__`, and
 * `@IsOptional` accepts `null`. If a field of a filter were ignored, the filter would match more jobs than the admin
 * intended.
 */
function rejectIgnoredFields(value: object, depth: number): void {
  if (depth > MAX_DEPTH) throw invalidInput([`body: expected at most ${MAX_DEPTH} levels`]);
  for (const [name, inner] of Object.entries(value) as [string, unknown][]) {
    if (FORBIDDEN_NAMES.has(name)) throw invalidInput([`${name}: this field name is not allowed`]);
    if (inner === null) throw invalidInput([`${name}: expected a value, got null; omit the field instead`]);
    if (typeof inner === 'object') rejectIgnoredFields(inner, depth + 1);
  }
}

function messagesOf(error: ValidationError, path: string): string[] {
  const own = Object.values(error.constraints ?? {}).map((text) => (path ? `${path}${text}` : text));
  const nested = (error.children ?? []).flatMap((child) => messagesOf(child, `${path}${error.property}.`));
  return [...own, ...nested];
}

function invalidInput(messages: readonly string[]): AdminError {
  return adminError(400, 'invalid_input', messages);
}
