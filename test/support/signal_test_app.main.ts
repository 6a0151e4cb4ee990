/**
 * A child process for the signal handling tests. It runs fake engines that do nothing except shut down. Environment
 * variables:
 * - `ENGINES`: the shutdown duration of each engine in ms, or `never`, separated by spaces
 * - `ELSE`: a key of `SETUPS`, which selects what else runs in the process, such as another signal listener
 * - `SIGNALS`: the engine's `signals` option
 */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory, type HttpAdapterHost } from '@nestjs/core';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { StopOnSignals } from '../../src/jobs/pod/stop_engine_on_signals.js';
import { realClock } from './real_clock.js';

const print = (line: string): void => void process.stdout.write(`${line}\n`);

@Module({})
class OtherApplication {}

const SETUPS: Record<string, () => unknown> = {
  nobody: () => undefined,
  once: () =>
    process.once('SIGTERM', () => {
      setTimeout(() => (clearInterval(keepAlive), print('application stopped')), 300);
    }),
  always: () =>
    process.on('SIGTERM', () => {
      setTimeout(() => (print('application stopped'), process.exit(7)), 300);
    }),
  signal_exit: () => {
    const onExit = createRequire(import.meta.url)('signal-exit') as (hook: () => void) => void;
    onExit(() => print('exit hook ran'));
  },
  server: async () => {
    server.on('request', (request, response) => {
      print('request received');
      request.resume().on('end', () => response.end());
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    print(`port ${(server.address() as AddressInfo).port}`);
  },
  nest: async () => {
    const app = await NestFactory.createApplicationContext(OtherApplication, { logger: false });
    app.enableShutdownHooks();
  },
};

const server = createServer();
const http = { httpAdapter: { getHttpServer: () => server } } as unknown as HttpAdapterHost;
const keepAlive = setInterval(() => undefined, 1_000);
const clock = await realClock();
const { ENGINES = '0', ELSE: setup = 'nobody', SIGNALS = 'on' } = process.env;
for (const ms of ENGINES.split(' ')) {
  const signals = new StopOnSignals({ signals: SIGNALS as 'on', shutdown_grace_ms: 25_000 }, clock, http);
  signals.listen(async () => {
    await (ms === 'never' ? new Promise(() => undefined) : sleep(Number(ms)));
    print('stopped');
  });
}
await SETUPS[setup]!();
print('ready');
