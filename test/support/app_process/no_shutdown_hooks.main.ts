/** Starts the example application like the `main.ts` that `nest new` generates, without any signal handling. */
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { AppModule } from '../../../src/app.module.js';

const app = await NestFactory.create(AppModule);
await app.listen(Number(process.env['PORT']), '127.0.0.1');
process.stdout.write('listening\n');
