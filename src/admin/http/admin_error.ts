import { HttpException } from '@nestjs/common';

/** An HTTP error with a machine-readable code, thrown by admin controllers and services. */
export class AdminError extends HttpException {
  constructor(
    status: number,
    readonly code: string,
    readonly messages: readonly string[],
  ) {
    super(messages.join('; '), status);
    this.name = 'AdminError';
  }
}

export function adminError(status: number, code: string, message: string | readonly string[]): AdminError {
  return new AdminError(status, code, typeof message === 'string' ? [message] : message);
}

export function notFound(message: string): AdminError {
  return adminError(404, 'not_found', message);
}
