// Entry point of one `npm run dev` pod. It listens on loopback at `PORT` (default 3000) and uses `POD` as its log
// prefix. It shuts down gracefully on SIGTERM or SIGINT, or when its parent process exits.
import 'reflect-metadata';
import { ConsoleLogger } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import type { IncomingMessage } from 'node:http';
import { setUpHttp } from '../../src/examples/delivery_order/http.setup.js';
import { endOnSignals } from '../../src/index.js';
import { ADMIN_TOKEN, devEnvironment } from './pod_env_vars.js';

/** The logger hides messages about Nest's startup, partition rebalancing and the frequent `stock_check` schedule. */
const HIDDEN_LOGS = [
  /^(InstanceLoader|RoutesResolver|RouterExplorer|NestFactory|NestApplication)$/,
  /"msg":"partitions (taken|released)"/,
  /"code":"stock_check"/,
];

class PodLogger extends ConsoleLogger {
  override log(message: unknown, ...rest: unknown[]): void {
    const texts = [message, ...rest].map(String);
    if (!HIDDEN_LOGS.some((pattern) => texts.some((text) => pattern.test(text)))) super.log(message, ...rest);
  }
}

// `npm run dev` gives each pod its environment variables and an IPC channel (`process.send`). If the channel is
// missing, a debugger started this pod, so set the variables here.
if (!process.send) Object.assign(process.env, await devEnvironment(console.error));
// Import the module only now, because the sample application reads environment variables at import time.
const { DevModule } = await import('./dev.module.js');
const logger = new PodLogger({ prefix: process.env['POD'] || 'pod' });
const app = await NestFactory.create<NestExpressApplication>(DevModule, { logger });
app.set('json spaces', 2); // pretty-print responses for curl users
// Add the admin token to same-origin requests, so that the console needs no sign-in. Anyone who can reach this loopback
// port has full access.
app.use(({ headers }: IncomingMessage, _: unknown, next: () => void) => {
  if (headers['sec-fetch-site'] === 'same-origin') headers.authorization ??= `Bearer ${ADMIN_TOKEN}`;
  next();
});
setUpHttp(app);
endOnSignals(app);
process.on('disconnect', () => process.kill(process.pid, 'SIGTERM'));
await app.listen(Number(process.env['PORT'] || 3000), '127.0.0.1');
process.send?.('listening');
