/**
 * Stops the engine on SIGTERM and SIGINT without any setup in the application's `main.ts`. Otherwise a pod would exit
 * while holding its leases, and after each restart in watch mode the new process would wait for them to expire.
 *
 * A Nest module cannot close its application. So this class stops only the engine, while the handlers' dependencies are
 * still available, and then exits the process. If the application handles the signal itself (`enableShutdownHooks()`,
 * `endOnSignals()` or its own listener), exiting is left to the application.
 */
import { Inject, Injectable } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { Server } from 'node:http';
import { errorText } from '../../common/errors.js';
import { safeLog } from '../../common/non_throwing_logger.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { disableKeepAlive } from './close_app_on_signals.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

/**
 * Signals within this time count as one: the terminal, npm and a file watcher may each forward the same Ctrl-C. A later
 * signal forces an immediate exit.
 */
const DUPLICATE_SIGNAL_MS = 1_000;
/**
 * How long a shutdown waits for running HTTP requests. The wait is short, because otherwise a browser's open connection
 * would delay every restart.
 */
const REQUEST_DRAIN_MS = 1_000;

/** Tags the signal listeners of all engines in this process, including those of another copy of this package. */
const ENGINE_LISTENER = Symbol.for('sidelane.signals');

type Listener = ReturnType<typeof process.rawListeners>[number];

@Injectable()
export class StopOnSignals {
  private stop: () => Promise<void> = async () => undefined;
  private stopping = false;
  /** True once the user was informed that the next signal forces an exit. */
  private exitsOnNextSignal = false;
  private readonly listener = Object.assign((signal: NodeJS.Signals) => this.onSignal(signal), {
    [ENGINE_LISTENER]: true,
  });

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: Pick<JobsConfig, 'signals' | 'shutdown_grace_ms'>,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(HttpAdapterHost) private readonly http: HttpAdapterHost,
  ) {}

  /** Calls `stop` on a signal. `stop` must be safe to call while the application is already shutting down. */
  listen(stop: () => Promise<void>): void {
    if (this.config.signals === 'off') return;
    this.stop = stop;
    // Put our listener first, so that it can see all of the application's listeners. Node removes a `once` listener
    // when it calls that listener, so a later check would miss it.
    for (const signal of SIGNALS) process.prependListener(signal, this.listener);
  }

  /** Removes the signal listeners after the engine has stopped. */
  removeListeners(): void {
    for (const signal of SIGNALS) process.off(signal, this.listener);
  }

  private onSignal(signal: NodeJS.Signals): void {
    if (this.exitsOnNextSignal) {
      safeLog(
        'warn',
        `${signal} received again; exiting now. The next process must wait for this pod's leases to expire`,
      );
      process.exit(1);
    }
    if (!this.stopping) void this.shutDown(signal, findAppListeners(signal));
    this.stopping = true;
  }

  private async shutDown(signal: NodeJS.Signals, appListeners: readonly Listener[]): Promise<void> {
    const ownsExit = appListeners.length === 0;
    const requests = ownsExit ? this.closeServer() : undefined;
    const timer = ownsExit ? setTimeout(() => this.enableForcedExit(signal), DUPLICATE_SIGNAL_MS) : undefined;
    await this.stop().catch((error: unknown) =>
      safeLog('error', `graceful shutdown of the engine failed: ${errorText(error)}`),
    );
    if (requests) await settlesWithin(this.clock, REQUEST_DRAIN_MS, requests);
    clearTimeout(timer);
    this.removeListeners();
    const listening = process.rawListeners(signal);
    // Exit the process, unless another signal listener will do that. Ignore Nest's listener if it is no longer
    // registered. Nest has then closed the application and raised the signal again, and will do nothing more.
    const appWillExit = appListeners.some((listener) => isOnce(listener) || listening.includes(listener));
    if (!appWillExit && !listening.some(isEngineListener)) process.exit(0);
  }

  private enableForcedExit(signal: NodeJS.Signals): void {
    this.exitsOnNextSignal = true;
    const grace_s = this.config.shutdown_grace_ms / 1_000;
    safeLog(
      'log',
      `${signal}: waiting up to ${grace_s} s for running jobs to finish. Send the signal again to exit now`,
    );
  }

  /** Frees the HTTP port immediately, because a file watcher may start the next process before this one exits. */
  private closeServer(): Promise<void> | undefined {
    const server = this.http.httpAdapter?.getHttpServer() as Server | undefined;
    if (!server?.listening) return undefined;
    disableKeepAlive(server);
    server.keepAliveTimeout = 1; // close busy connections as soon as their current request ends
    return new Promise((resolve) => server.close(() => resolve()));
  }
}

const isEngineListener = (listener: Listener): boolean => ENGINE_LISTENER in listener;

/** Node wraps a `once` listener in a function that has a `listener` property. */
const isOnce = (listener: Listener): boolean => 'listener' in listener;

function findAppListeners(signal: NodeJS.Signals): Listener[] {
  const listeners = process.rawListeners(signal).filter((listener) => !isEngineListener(listener));
  return listeners.length > countSignalExitListeners() ? listeners : [];
}

/**
 * Counts the signal listeners of the `signal-exit` package (versions 3 and 4), which many tools load. Those listeners
 * do not exit the process while another listener exists. The package stores their number in the globals below.
 */
function countSignalExitListeners(): number {
  const v3 = (process as { __signal_exit_emitter__?: { count?: number } }).__signal_exit_emitter__;
  const v4 = (globalThis as { [key: symbol]: { count?: number } | undefined })[Symbol.for('signal-exit emitter')];
  return (v3?.count ?? 0) + (v4?.count ?? 0);
}
