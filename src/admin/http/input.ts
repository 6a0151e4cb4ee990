/**
 * How a controller of an admin API reads a request: `@AdminQuery(Dto)`, `@AdminBody(Dto)`, `@AdminParam(name)`.
 *
 * The query is read from the raw URL, not from what the host's query parser and global pipes made of it: a parser may
 * turn `?status[$ne]=` into a Mongo operator, and a pipe may turn that object into a string. Fields that the DTO does
 * not name are refused with 400, before anything reaches the database.
 */
import { createParamDecorator, type ExecutionContext, type Type } from '@nestjs/common';
import { ApiBody, ApiParam, ApiQuery, type ApiParamOptions } from '@nestjs/swagger';
import { plainToInstance } from 'class-transformer';
import { validateSync, type ValidationError } from 'class-validator';
import { adminError, notFound, type AdminError } from './error.js';
import { isPlainText, MAX_TEXT_CHARS } from './field_validators.js';

interface RawRequest {
  url?: string;
  originalUrl?: string;
  body?: unknown;
  params?: Record<string, unknown>;
}

/** No admin request has a deep body, and checking one would cost time. */
const MAX_DEPTH = 8;
const FORBIDDEN_NAMES = new Set(['__proto__', 'constructor', 'prototype']);

const requestOf = (context: ExecutionContext): RawRequest => context.switchToHttp().getRequest<RawRequest>();

const Query = createParamDecorator((dto: Type<object>, context: ExecutionContext): object => {
  const { originalUrl, url } = requestOf(context);
  return validated(dto, readQuery(originalUrl ?? url ?? ''));
});

const Body = createParamDecorator((dto: Type<object>, context: ExecutionContext): object => {
  const { originalUrl, url, body } = requestOf(context);
  // A `?dry_run=true` beside the body would be ignored: the admin asked for a count and would get a change.
  const names = Object.keys(readQuery(originalUrl ?? url ?? ''));
  if (names.length > 0) throw invalid(names.map((name) => `${name}: expected in the body, not in the query`));
  return validated(dto, readBody(body));
});

export interface AdminParamRule {
  /** What the value must look like; any other value is answered with 404. Default: any plain text. */
  readonly pattern?: RegExp;
  /** Longest value, in characters. Default 500. */
  readonly max_chars?: number;
  readonly description?: string;
  readonly example?: string;
}

const Param = createParamDecorator(
  ({ name, rule }: { name: string; rule: AdminParamRule }, context: ExecutionContext): string => {
    const value = requestOf(context).params?.[name];
    if (isPlainText(value, rule.max_chars ?? MAX_TEXT_CHARS) && (rule.pattern?.test(value) ?? true)) return value;
    throw notFound(`${name}: nothing is called that`);
  },
);

/** The query string as an instance of `dto`. 400 for an unknown name, a repeated name or a bad value. */
export function AdminQuery(dto: Type<object>): ParameterDecorator {
  return described(Query(dto), ApiQuery({ type: dto }));
}

/** The JSON body as an instance of `dto`; no body counts as `{}`. 400 as for a query, and for any query beside it. */
export function AdminBody(dto: Type<object>): ParameterDecorator {
  return described(Body(dto), ApiBody({ type: dto, required: faultsOf(new dto()).length > 0 }));
}

/** One part of the path, decoded. A value that breaks `rule` is 404 `not_found`, without asking the database. */
export function AdminParam(name: string, rule: AdminParamRule = {}): ParameterDecorator {
  const options: ApiParamOptions = {
    name,
    type: String,
    ...(rule.description !== undefined && { description: rule.description }),
    ...(rule.example !== undefined && { example: rule.example }),
  };
  return described(Param({ name, rule }), ApiParam(options));
}

/** Declares an input together with its OpenAPI description, so that no route accepts what its document does not say. */
function described(read: ParameterDecorator, describe: MethodDecorator): ParameterDecorator {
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
    if (name in values) throw invalid([`${name}: expected once`]);
    values[name] = value;
  }
  return values;
}

function readBody(body: unknown): Record<string, unknown> {
  if (body === undefined) return {};
  if (typeof body !== 'object' || body === null || Array.isArray(body)) throw invalid(['body: expected an object']);
  return body as Record<string, unknown>;
}

function validated(dto: Type<object>, plain: Record<string, unknown>): object {
  checkNames(plain, 0);
  const instance = plainToInstance(dto, plain);
  const errors = faultsOf(instance);
  if (errors.length > 0) throw invalid(errors.flatMap((error) => messagesOf(error, '')));
  return instance;
}

function faultsOf(instance: object): ValidationError[] {
  return validateSync(instance, {
    whitelist: true,
    forbidNonWhitelisted: true,
    forbidUnknownValues: true,
    validationError: { target: false, value: false },
  });
}

/**
 * Refuses what would be dropped in silence: class-transformer skips the forbidden names, and `@IsOptional` lets `null`
 * pass. The request would then match more rows than the admin meant.
 */
function checkNames(value: object, depth: number): void {
  if (depth > MAX_DEPTH) throw invalid([`body: expected at most ${MAX_DEPTH} levels`]);
  for (const [name, inner] of Object.entries(value) as [string, unknown][]) {
    if (FORBIDDEN_NAMES.has(name)) throw invalid([`${name}: not a name of this request`]);
    if (inner === null) throw invalid([`${name}: expected a value; leave it out where there is none`]);
    if (typeof inner === 'object') checkNames(inner, depth + 1);
  }
}

function messagesOf(error: ValidationError, path: string): string[] {
  const own = Object.values(error.constraints ?? {}).map((text) => (path ? `${path}${text}` : text));
  const below = (error.children ?? []).flatMap((child) => messagesOf(child, `${path}${error.property}.`));
  return [...own, ...below];
}

function invalid(messages: readonly string[]): AdminError {
  return adminError(400, 'invalid_input', messages);
}
