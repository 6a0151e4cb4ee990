/**
 * Shuts a Nest application down gracefully on SIGTERM and SIGINT, with a deadline in case something hangs.
 *
 * After a graceful shutdown, the process exits with code 0. By default, Nest would raise the signal again, and the
 * shutdown would look like a kill.
 *
 * If the process still runs 4 s after `shutdown_grace_ms` has passed, it exits with code 1. That is no worse than a
 * crash. The engine needs at most 3 of those seconds, but the MongoDB driver can take a minute to close a connection to
 * an unresponsive database.
 *
 * After the signal, every HTTP response closes its connection, because `server.close()` ends only idle connections.
 * Otherwise a load balancer could keep one connection busy and block the shutdown.
 */
import type { INestApplicationContext } from '@nestjs/common';
import type { Server, ServerResponse } from 'node:http';
import { safeLog } from '../../common/non_throwing_logger.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { SHUTDOWN_MARGIN_MS } from './shutdown_timeouts.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

/**
 * Shuts the application down gracefully on SIGTERM or SIGINT and exits with code 0. Exits with code 1 if the shutdown
 * takes longer than `shutdown_grace_ms` + 4 s. Repeated signals are ignored.
 *
 * Call it once, before `listen()`, instead of `enableShutdownHooks()`.
 */
export function endOnSignals(app: INestApplicationContext): void {
  const timeoutMs = app.get<JobsConfig>(JOBS_CONFIG, { strict: false }).shutdown_grace_ms + SHUTDOWN_MARGIN_MS;
  let isShuttingDown = false;
  const onSignal = (): void => {
    if (isShuttingDown) return;
    isShuttingDown = true;
    const server = findHttpServer(app);
    if (server) disableKeepAlive(server);
    setTimeout(() => {
      safeLog('error', `graceful shutdown timed out after ${timeoutMs} ms; exiting now`);
      process.exit(1);
    }, timeoutMs).unref();
  };
  for (const signal of SIGNALS) process.on(signal, onSignal);
  app.enableShutdownHooks([...SIGNALS], { useProcessExit: true });
}

/** Closes each connection after its next response, so that connections that are never idle also close. */
export function disableKeepAlive(server: Server): void {
  server.prependListener('request', (_, response: ServerResponse) => {
    response.setHeader('Connection', 'close');
  });
}

/** Returns `undefined` for a standalone application context, which has no HTTP server. */
function findHttpServer(app: INestApplicationContext): Server | undefined {
  const { getHttpServer } = app as { getHttpServer?: () => Server };
  return getHttpServer?.call(app);
}
