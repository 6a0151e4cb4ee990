// Written against release 3b865df. Do not modernize it: the test compiles it against that release too.
import 'reflect-metadata';
import { Injectable, Module, type CanActivate, type ExecutionContext } from '@nestjs/common';
import { NestFactory, RouterModule } from '@nestjs/core';
import { MongooseModule } from '@nestjs/mongoose';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import {
  JOBS_DEFAULTS,
  JobsAdminModule,
  JobsModule,
  JobsWorkersModule,
  KafkaModule,
  MetricsModule,
  SchedulesModule,
} from 'sidelane';
import type { JobsModuleOptions, KafkaModuleOptions } from 'sidelane';
import { Announcer, Archiver, Billing, OrdersController, Reports } from './orders.js';

const { MONGO_URI, ADMIN_PREFIX, NO_SCHEDULES, NO_GUARDS } = process.env;

@Injectable()
class AdminGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<{ headers: Record<string, string>; user?: object }>();
    request.user = { id: 'operator' };
    return request.headers['x-role'] === 'admin';
  }
}

const options: JobsModuleOptions = {
  lease: { heartbeat_ms: 500 },
  long_lane: { ...JOBS_DEFAULTS.long_lane, slots: JOBS_DEFAULTS.long_lane.slots / 2, cancel_check_ms: 60_000 },
  admin: { guards: NO_GUARDS ? JOBS_DEFAULTS.admin.guards : [AdminGuard] },
};
const kafka: KafkaModuleOptions = {
  enabled: false,
  brokers: [],
  topics: [{ event: 'created', default_topic: 'orders' }],
};

@Module({
  imports: [KafkaModule.forRoot(kafka), MetricsModule.forRoot()],
  controllers: [OrdersController],
  providers: [Announcer, Archiver, Billing, ...(NO_SCHEDULES ? [] : [Reports])],
})
class OrdersModule {}

@Module({
  imports: [
    MongooseModule.forRoot(MONGO_URI!),
    JobsModule.forRootAsync({ useFactory: () => options }),
    ...(NO_SCHEDULES ? [] : [SchedulesModule.forRoot({})]),
    JobsAdminModule,
    ...(ADMIN_PREFIX ? [RouterModule.register([{ path: ADMIN_PREFIX, module: JobsAdminModule }])] : []),
    OrdersModule,
    JobsWorkersModule,
  ],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
SwaggerModule.setup('docs', app, SwaggerModule.createDocument(app, new DocumentBuilder().build()));
await app.listen(0, '127.0.0.1');
console.log(`listening on ${await app.getUrl()}`);
