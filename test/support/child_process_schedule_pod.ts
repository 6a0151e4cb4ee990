/**
 * A pod process for test/schedules/schedules_multi_process.spec.ts. The pod is a real application with an accelerated
 * clock. The clocks of all pods start at the same moment. The test forks this process and controls it with IPC
 * messages.
 */
import { Logger, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { CLOCK, type Clock, type Timer } from '../../src/common/ports/clock.js';
import { JobsEvents, JobsModule } from '../../src/index.js';
import { SchedulesModule, SchedulesService } from '../../src/entries/schedules.js';

export interface ChildConfig {
  readonly uri: string;
  readonly db: string;
  readonly name: string;
  /** Initial time of all pods' clocks, in epoch milliseconds. A clock stays there until the test starts it. */
  readonly origin: number;
  readonly speed: number;
  /** Clock skew of this pod, in ms. */
  readonly skew: number;
  readonly schedules: readonly { code: string; cron: string }[];
}

/**
 * Tells a pod to fast-forward its simulated clock. After the fast-forward, the clock continues at normal speed.
 * - `at`: the real time at which the fast-forward starts
 * - `from`, `until`: the simulated start and end, in ms after the clock's initial time (`origin`)
 */
export interface FastForward {
  at: number;
  from: number;
  until: number;
}

export type ToChild = FastForward | { stop: true };
export type FromChild = { ready: true } | { ran: string } | { stopped: string[] };

export interface LedgerEntry {
  code: string;
  slot: string;
  pod: string;
}

/** Minimum real duration of a timer. Shorter timers would only make the pods repeat the same queries more often. */
const MIN_TIMER_MS = 200;
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

class FastClock implements Clock {
  private fastForward: FastForward = { at: Infinity, from: 0, until: 0 }; // the clock is stopped at first

  constructor(private readonly config: ChildConfig) {}

  run(fastForward: FastForward): void {
    this.fastForward = fastForward;
  }

  now(): Date {
    return new Date(this.config.origin + this.config.skew + this.monotonic());
  }

  monotonic(): number {
    const { at, from, until } = this.fastForward;
    const elapsed = Math.max(0, Date.now() - at);
    const fast = Math.min(elapsed, (until - from) / this.config.speed);
    // Keep the clock running at normal speed after the fast-forward. The engine postpones some work by one second when
    // the database is slow. If the clock stopped, that work would never run.
    return from + fast * this.config.speed + (elapsed - fast);
  }

  sync(): Promise<void> {
    return Promise.resolve();
  }

  after(ms: number, callback: () => void): Timer {
    const handle = setTimeout(callback, Math.max(MIN_TIMER_MS, ms / this.config.speed));
    return { cancel: () => clearTimeout(handle) };
  }
}

const send = (message: FromChild): void => void process.send!(message);

async function main(config: ChildConfig): Promise<void> {
  const clock = new FastClock(config);

  @Module({
    imports: [
      MongooseModule.forRoot(config.uri, { dbName: config.db, appName: config.db }),
      // Leases are long, so that a slow database response does not make them expire on the accelerated clock.
      JobsModule.forRoot({
        workers: 'on',
        partitions: 4,
        lease: { ttl_ms: HOUR, heartbeat_ms: 20 * MINUTE, worker_ttl_ms: HOUR },
        fast_lane: { idle_poll_ms: [10 * MINUTE] },
        long_lane: {
          lease_ms: 24 * HOUR,
          renew_ms: HOUR,
          timeout_ms: 30 * 24 * HOUR,
          idle_poll_ms: [10 * MINUTE],
          sweep_ms: HOUR,
          cancel_check_ms: HOUR,
        },
      }),
      SchedulesModule.forRoot({ timezone: 'UTC' }),
    ],
    providers: [
      {
        provide: 'declarations',
        useFactory: (schedules: SchedulesService, connection: Connection) => {
          for (const { code, cron } of config.schedules) {
            schedules.declare({
              code,
              cron,
              missed_slot_policy: 'run_once',
              handler: async ({ slot }) => {
                const entry: LedgerEntry = { code, slot: slot.toISOString(), pod: config.name };
                await connection.collection<LedgerEntry>('ledger').insertOne({ ...entry });
                send({ ran: `${code} ${entry.slot}` });
              },
            });
          }
        },
        inject: [SchedulesService, getConnectionToken()],
      },
    ],
  })
  class Pod {}

  const app = await NestFactory.createApplicationContext(withClock(Pod, clock), { logger: false, abortOnError: false });
  const failures: string[] = [];
  app.get(JobsEvents).on((event) => {
    if (event.type === 'loop_failed') failures.push(`${event.loop}: ${String(event.error)}`);
  });
  process.on('message', (message: ToChild) => {
    if ('at' in message) return clock.run(message);
    // Report only the failures so far. On the accelerated clock, the shutdown itself times out almost immediately.
    const failuresBeforeShutdown = [...failures];
    void app.close().then(() => {
      send({ stopped: failuresBeforeShutdown });
      process.disconnect();
    });
  });
  send({ ready: true });
}

/**
 * Replaces the `CLOCK` provider in the metadata of `JobsModule`, before Nest creates any module. All of the engine's
 * modules get their clock from there.
 */
function withClock(pod: new () => object, clock: Clock): new () => object {
  const providers = Reflect.getMetadata('providers', JobsModule) as { provide?: unknown }[];
  const others = providers.filter((provider) => provider.provide !== CLOCK);
  Reflect.defineMetadata('providers', [...others, { provide: CLOCK, useValue: clock }], JobsModule);
  return pod;
}

Logger.overrideLogger(false);
main(JSON.parse(process.argv[2]!) as ChildConfig).catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
