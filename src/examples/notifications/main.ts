/**
 * Entry point of the notification service. `APP_ROLE` selects the API, a worker or both; settings.ts lists all
 * variables. Prints `listening <port>` when ready.
 */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import type { AddressInfo } from 'node:net';
import { endOnSignals } from '../../index.js';
import { HTTP_OPTIONS, setUpHttp } from './http.setup.js';
import { NotificationsModule } from './notifications.module.js';
import { readSettings } from './settings.js';

async function start(): Promise<void> {
  const settings = readSettings(process.env);
  const app = await NestFactory.create<NestExpressApplication>(NotificationsModule.forRoot(settings), HTTP_OPTIONS);
  setUpHttp(app);
  endOnSignals(app);
  await app.listen(settings.PORT, settings.HOST);
  process.stdout.write(`listening ${(app.getHttpServer().address() as AddressInfo).port}\n`);
}

void start();
