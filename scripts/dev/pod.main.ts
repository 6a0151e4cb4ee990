// One pod of `npm run dev`. It answers on loopback only, at `PORT` (3000); `POD` is its name in the log. Ends in order on
// SIGTERM and SIGINT, and when the command that started it is gone.
import 'reflect-metadata';
import { ConsoleLogger } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import type { IncomingMessage } from 'node:http';
import { setUpHttp } from '../../src/examples/delivery_order/http.setup.js';
import { endOnSignals } from '../../src/index.js';
import { ADMIN_TOKEN, devEnvironment } from './environment.js';

/** Nest's list of modules and routes; at every restart all partitions by number; a schedule that runs every ten seconds. */
const NOBODY_READS = [
  /^(InstanceLoader|RoutesResolver|RouterExplorer|NestFactory|NestApplication)$/,
  /"msg":"partitions (taken|released)"/,
  /"code":"stock_check"/,
];

class PodLogger extends ConsoleLogger {
  override log(message: unknown, ...rest: unknown[]): void {
    const texts = [message, ...rest].map(String);
    if (!NOBODY_READS.some((pattern) => texts.some((text) => pattern.test(text)))) super.log(message, ...rest);
  }
}

// `npm run dev` passes the environment, together with an IPC channel. A debugger passes neither.
if (!process.send) Object.assign(process.env, await devEnvironment(console.error));
// Only now: the sample reads its environment while it is loaded.
const { DevModule } = await import('./dev.module.js');
const logger = new PodLogger({ prefix: process.env['POD'] || 'pod' });
const app = await NestFactory.create<NestExpressApplication>(DevModule, { logger });
app.set('json spaces', 2); // answers are read by people
// The console opens without a token: whoever reaches this loopback port may do everything here.
app.use(({ headers }: IncomingMessage, _: unknown, next: () => void) => {
  if (headers['sec-fetch-site'] === 'same-origin') headers.authorization ??= `Bearer ${ADMIN_TOKEN}`;
  next();
});
setUpHttp(app);
endOnSignals(app);
process.on('disconnect', () => process.kill(process.pid, 'SIGTERM'));
await app.listen(Number(process.env['PORT'] || 3000), '127.0.0.1');
process.send?.('listening');
