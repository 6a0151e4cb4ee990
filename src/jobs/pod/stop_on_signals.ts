/**
 * Stops the engine on SIGTERM and SIGINT without a line in the host's `main.ts`. Otherwise a pod would die with its
 * leases, and at every restart of a watcher the next one would wait until they have run out.
 *
 * Nest gives a module no way to close its application. So the engine stops alone, while everything that its handlers use
 * is still there, and then ends the process, as the signal alone would have done at once. Where the host listens to the
 * signal itself (`enableShutdownHooks()`, `endOnSignals()`, a function of its own), the process is the host's to end.
 */
import { Inject, Injectable } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { Server } from 'node:http';
import { errorText } from '../../common/errors.js';
import { say } from '../../common/host_log.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { closeWithAnswers } from './end_on_signals.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;

/** For one Ctrl-C the terminal, npm and a watcher may each send a signal. A later one is a person who will not wait. */
const SAME_MS = 1_000;
/** For requests under way. Not longer: a browser's open socket would hold up every restart. */
const REQUESTS_MS = 1_000;

/** On the listeners of all engines in this process, also of another copy of this package. */
const OURS = Symbol.for('sidelane.signals');

type Listener = ReturnType<typeof process.rawListeners>[number];

@Injectable()
export class StopOnSignals {
  private stop: () => Promise<void> = async () => undefined;
  private stopping = false;
  /** Has said that the next signal ends the process. */
  private told = false;
  private readonly listener = Object.assign((signal: NodeJS.Signals) => this.hear(signal), { [OURS]: true });

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: Pick<JobsConfig, 'signals' | 'shutdown_grace_ms'>,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(HttpAdapterHost) private readonly http: HttpAdapterHost,
  ) {}

  /** `stop` may be called although the application stops already. */
  listen(stop: () => Promise<void>): void {
    if (this.config.signals === 'off') return;
    this.stop = stop;
    // First, because a listener that the host added by `once` is gone when its turn is over.
    for (const signal of SIGNALS) process.prependListener(signal, this.listener);
  }

  /** The engine has stopped: the next signal is none of its business. */
  forget(): void {
    for (const signal of SIGNALS) process.off(signal, this.listener);
  }

  private hear(signal: NodeJS.Signals): void {
    if (this.told) {
      say('warn', `${signal} again: the process ends now, and the next one waits for its leases`);
      process.exit(1);
    }
    if (!this.stopping) void this.end(signal, hostsListeners(signal));
    this.stopping = true;
  }

  private async end(signal: NodeJS.Signals, hosts: readonly Listener[]): Promise<void> {
    const alone = hosts.length === 0;
    const requests = alone ? this.closeServer() : undefined;
    const patience = alone ? setTimeout(() => this.tell(signal), SAME_MS) : undefined;
    await this.stop().catch((error: unknown) => say('error', `the engine did not stop in order: ${errorText(error)}`));
    if (requests) await settlesWithin(this.clock, REQUESTS_MS, requests);
    clearTimeout(patience);
    this.forget();
    const listening = process.rawListeners(signal);
    // Nest takes its listener away when it has closed its application, and sends the signal again.
    const left = hosts.some((listener) => isOnce(listener) || listening.includes(listener));
    if (!left && !listening.some(isOurs)) process.exit(0);
  }

  private tell(signal: NodeJS.Signals): void {
    this.told = true;
    const grace_s = this.config.shutdown_grace_ms / 1_000;
    say('log', `${signal}: running jobs may finish, for ${grace_s} s at most. The same signal again ends them now`);
  }

  /** Its port is free at once: a watcher may start the next process before this one has ended. */
  private closeServer(): Promise<void> | undefined {
    const server = this.http.httpAdapter?.getHttpServer() as Server | undefined;
    if (!server?.listening) return undefined;
    closeWithAnswers(server);
    server.keepAliveTimeout = 1; // for a connection whose request is under way
    return new Promise((resolve) => server.close(() => resolve()));
  }
}

const isOurs = (listener: Listener): boolean => OURS in listener;

/** What `once` has added is a wrapper with the listener in it. */
const isOnce = (listener: Listener): boolean => 'listener' in listener;

function hostsListeners(signal: NodeJS.Signals): Listener[] {
  const listeners = process.rawListeners(signal).filter((listener) => !isOurs(listener));
  return listeners.length > signalExits() ? listeners : [];
}

/**
 * How many listeners are those of the package `signal-exit`, which many tools bring along. They end nothing while
 * anybody else listens, and tell each other their number in this way.
 */
function signalExits(): number {
  const third = (process as { __signal_exit_emitter__?: { count?: number } }).__signal_exit_emitter__;
  const fourth = (globalThis as { [key: symbol]: { count?: number } | undefined })[Symbol.for('signal-exit emitter')];
  return (third?.count ?? 0) + (fourth?.count ?? 0);
}
