/**
 * Writes to the application's Nest logger and ignores its errors (a full disk, a closed transport). A logging failure
 * must not fail a job, a commit or the process.
 */
import { Logger } from '@nestjs/common';

const logger = new Logger('Sidelane');

export function safeLog(level: 'log' | 'warn' | 'error', line: string, stack?: string): void {
  try {
    if (stack === undefined) logger[level](line);
    else logger[level](line, stack);
  } catch {
    // The logger itself failed, so the error cannot be reported.
  }
}
