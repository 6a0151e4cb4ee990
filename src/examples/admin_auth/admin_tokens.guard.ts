/**
 * Example guard for admin routes. It accepts bearer tokens with the role `view`, `operate` or `admin`, configured as
 * `ADMIN_TOKENS=name:role:token,…` (for example `ada:admin:3f9c…`). If the variable is not set, every request is
 * rejected. Tokens are never logged.
 *
 * Use the guard together with `roleOfToken`. Otherwise every valid token has full access.
 */
import { Injectable, UnauthorizedException, type CanActivate, type ExecutionContext } from '@nestjs/common';
import { createHash, timingSafeEqual } from 'node:crypto';
import type { AdminRole } from '../../entries/admin.js';

interface Account {
  readonly name: string;
  readonly role: string;
  readonly digest: Buffer;
}

/** A request that `AdminTokensGuard` or `OperatorGuard` has authenticated. */
export interface AuthenticatedRequest {
  readonly user: { readonly name: string; readonly role: AdminRole };
}

const ROLES: readonly string[] = ['view', 'operate', 'admin'] satisfies AdminRole[];

/** Pass this function as the `role` option of `JobsAdminModule`. */
export const roleOfToken = ({ user }: AuthenticatedRequest): AdminRole => user.role;

/** Minimum length of a token, so that it cannot be guessed. */
const MIN_TOKEN_CHARS = 16;

@Injectable()
export class AdminTokensGuard implements CanActivate {
  private readonly accounts = readAccounts(process.env['ADMIN_TOKENS'] ?? '');

  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<{ headers: { authorization?: string }; user?: object }>();
    const token = /^Bearer (\S+)$/i.exec(request.headers.authorization ?? '')?.[1];
    const account = token === undefined ? undefined : this.find(token);
    if (!account) throw new UnauthorizedException('a bearer token is needed');
    request.user = { name: account.name, role: account.role };
    return ROLES.includes(account.role);
  }

  /**
   * Returns the account that has this token. Always compares the token's hash with the hash of every account, so that
   * response times reveal nothing about the valid tokens.
   */
  private find(token: string): Account | undefined {
    const digest = digestOf(token);
    return this.accounts.reduce<Account | undefined>(
      (found, account) => (timingSafeEqual(account.digest, digest) ? account : found),
      undefined,
    );
  }
}

/** Guards application routes that require the `operate` or `admin` role. */
@Injectable()
export class OperatorGuard extends AdminTokensGuard {
  override canActivate(context: ExecutionContext): boolean {
    return (
      super.canActivate(context) && roleOfToken(context.switchToHttp().getRequest<AuthenticatedRequest>()) !== 'view'
    );
  }
}

function readAccounts(text: string): Account[] {
  const entries = text.split(',').filter((entry) => entry.trim() !== '');
  return entries.map((entry) => {
    const [name = '', role = '', ...parts] = entry.trim().split(':');
    const token = parts.join(':');
    if (name === '' || role === '' || token.length < MIN_TOKEN_CHARS) {
      throw new Error(`ADMIN_TOKENS: expected name:role:token with a token of ${MIN_TOKEN_CHARS} characters or more`);
    }
    return { name, role, digest: digestOf(token) };
  });
}

function digestOf(token: string): Buffer {
  return createHash('sha256').update(token).digest();
}
