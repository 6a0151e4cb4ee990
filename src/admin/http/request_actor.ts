/**
 * Determines the admin's name for the audit log: from `request.user` if the application's guard set it, otherwise from
 * the request context.
 */
import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import type { RequestContext } from '../../common/request_context.js';

const MAX_ACTOR_CHARS = 200;
export const UNKNOWN_ACTOR = 'unknown';

const actors = new WeakMap<object, string>();

export function rememberActor(request: object, context: RequestContext | undefined): void {
  actors.set(request, actorName((request as { user?: unknown }).user, context));
}

/** Injects the admin's name for the audit log. Works only on routes that `AdminGuard` protects. */
export const AdminActor = createParamDecorator(
  (_: unknown, context: ExecutionContext): string => actors.get(context.switchToHttp().getRequest()) ?? UNKNOWN_ACTOR,
);

export function actorName(user: unknown, context: RequestContext | undefined): string {
  const name = findName(user, ['id', 'sub', 'username', 'name']) ?? findName(context?.actor, ['id', 'name']);
  return name?.slice(0, MAX_ACTOR_CHARS).toWellFormed() ?? UNKNOWN_ACTOR;
}

function findName(source: unknown, fields: readonly string[]): string | undefined {
  if (typeof source !== 'object' || source === null) return undefined;
  for (const field of fields) {
    const text = toName((source as Record<string, unknown>)[field]);
    if (text !== undefined) return text;
  }
  return undefined;
}

function toName(value: unknown): string | undefined {
  if (typeof value === 'string') return value === '' ? undefined : value;
  if (typeof value === 'number' || typeof value === 'bigint') return String(value);
  // The id is an ObjectId if the application's guard set `request.user` to a MongoDB document.
  if (typeof value === 'object' && value !== null && 'toHexString' in value) {
    return (value as { toHexString(): string }).toHexString();
  }
  return undefined;
}
