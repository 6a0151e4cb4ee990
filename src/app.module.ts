/** The root module of the sample application. */
import { Module } from '@nestjs/common';
import { MongooseModule } from '@nestjs/mongoose';
import { JobsAdminModule } from './entries/admin.js';
import { ConsoleModule } from './entries/console.js';
import { KafkaModule } from './entries/kafka.js';
import { MetricsModule } from './entries/metrics.js';
import { SchedulesModule } from './entries/schedules.js';
import { AdminTokensGuard, roleOfToken } from './examples/admin_auth/admin_tokens.guard.js';
import { DELIVERY_ORDER_TOPICS, eventsUrl } from './examples/delivery_order/delivery_order.events.js';
import { DeliveryOrderModule } from './examples/delivery_order/delivery_order.module.js';
import { HttpEventsModule } from './examples/delivery_order/http_event_sender.module.js';
import { JOBS_DEFAULTS, JobsHealthModule, JobsModule } from './index.js';

function mongoUri(): string {
  const uri = process.env['MONGO_URI'];
  if (!uri) throw new Error('MONGO_URI is not set: set it to the connection string of a MongoDB replica set');
  return uri;
}

@Module({
  imports: [
    MongooseModule.forRootAsync({ useFactory: () => ({ uri: mongoUri() }) }),
    JobsModule.forRoot({
      hints: (process.env['JOBS_HINTS'] || 'on') as 'on' | 'off', // JobsModule validates the value
      shutdown_grace_ms: Number(process.env['SHUTDOWN_GRACE_MS'] || JOBS_DEFAULTS.shutdown_grace_ms),
    }),
    SchedulesModule.forRoot({ timezone: '+07:00' }),
    JobsAdminModule.forRoot({ guards: [AdminTokensGuard], role: roleOfToken }),
    ConsoleModule.forRoot({ environment: process.env['ENVIRONMENT'] || 'sample', zone: '+07:00' }),
    MetricsModule.forRoot(),
    JobsHealthModule,
    eventsUrl() ? HttpEventsModule : KafkaModule.forRoot({ topics: DELIVERY_ORDER_TOPICS }),
    DeliveryOrderModule,
  ],
})
export class AppModule {}
