/**
 * Starts one pod of the sample application. Prints `listening <port>` when it accepts requests. On SIGTERM it shuts
 * down gracefully with exit code 0.
 *
 * Environment: `MONGO_URI`, `KAFKA_BROKERS`, `KAFKA_TARGET_TOPICS`, `QUEUE_REDIS_URL` (optional, wakes up other pods),
 * `JOBS_HINTS`, `JOBS_WORKERS`, `SHUTDOWN_GRACE_MS`, `ADMIN_TOKENS`, `HOST` and `PORT` (0 picks a free port). If
 * `EVENTS_URL` is set, events go to that HTTP endpoint instead of Kafka.
 */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { AppModule } from './app.module.js';
import { setUpHttp } from './examples/delivery_order/http.setup.js';
import { endOnSignals } from './index.js';

async function start(): Promise<void> {
  const app = await NestFactory.create(AppModule);
  setUpHttp(app);
  endOnSignals(app);
  await app.listen(Number(process.env['PORT'] ?? 3000), process.env['HOST'] ?? '127.0.0.1');
  const server = app.getHttpServer() as Server;
  process.stdout.write(`listening ${(server.address() as AddressInfo).port}\n`);
}

void start();
