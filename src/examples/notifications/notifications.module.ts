/** Root module of the notification service. The API accepts requests, workers deliver them, and both share MongoDB. */
import { Module, type DynamicModule } from '@nestjs/common';
import { MongooseModule } from '@nestjs/mongoose';
import { TerminusModule } from '@nestjs/terminus';
import { Registry } from 'prom-client';
import { JobsAdminModule } from '../../entries/admin.js';
import { ConsoleModule } from '../../entries/console.js';
import { MetricsModule } from '../../entries/metrics.js';
import { JobsModule } from '../../index.js';
import { AdminTokensGuard, roleOfToken } from '../admin_auth/admin_tokens.guard.js';
import { DeliveriesService } from './notification_sender.service.js';
import { MockProvider } from './demo/mock.provider.js';
import { MockReceiverController } from './demo/mock_webhook_receiver.controller.js';
import { NotificationsController } from './notifications.controller.js';
import { NotificationsService } from './notifications.service.js';
import { NotificationsStore } from './notifications.store.js';
import { NotificationMetrics, MonitoringController } from './monitoring.controller.js';
import { PROVIDERS, type Providers } from './delivery_provider.types.js';
import { SETTINGS_TOKEN, type Settings } from './settings.js';
import { SmtpProvider } from './smtp.provider.js';
import { WebhooksService } from './webhooks.service.js';

/** What the console calls each target's jobs. */
const DISPLAY_NAMES = { 'notify:email': 'e-mail', 'notify:sms': 'text message', 'notify:push': 'push message' };

@Module({})
export class NotificationsModule {
  static forRoot(settings: Settings): DynamicModule {
    const servesApi = settings.APP_ROLE !== 'worker';
    const lease_ms = settings.LEASE_SECONDS * 1_000;
    const long_lane = { lease_ms, renew_ms: lease_ms / 4, sweep_ms: lease_ms / 4 };
    const registry = new Registry();
    return {
      module: NotificationsModule,
      imports: [
        MongooseModule.forRoot(settings.MONGO_URI),
        JobsModule.forRoot({ workers: settings.APP_ROLE === 'api' ? 'off' : 'on', long_lane }),
        MetricsModule.forRoot({ registry }),
        TerminusModule,
        ...(servesApi ? [JobsAdminModule.forRoot({ guards: [AdminTokensGuard], role: roleOfToken })] : []),
        ...(servesApi ? [ConsoleModule.forRoot({ names: { ...DISPLAY_NAMES, 'notify:webhook': 'webhook' } })] : []),
      ],
      controllers: [
        MonitoringController,
        ...(servesApi ? [NotificationsController] : []),
        ...(settings.DEMO === 'on' ? [MockReceiverController] : []),
      ],
      providers: [
        { provide: SETTINGS_TOKEN, useValue: settings },
        { provide: PROVIDERS, useFactory: createProviders, inject: [SETTINGS_TOKEN, MockProvider] },
        { provide: Registry, useValue: registry },
        MockProvider,
        NotificationsStore,
        NotificationsService,
        NotificationMetrics,
        DeliveriesService,
        WebhooksService,
      ],
    };
  }
}

function createProviders(settings: Settings, mock: MockProvider): Providers {
  const mocked = settings.DEMO === 'on' ? { EMAIL: mock, SMS: mock, PUSH: mock } : {};
  return settings.SMTP_URL === '' ? mocked : { ...mocked, EMAIL: new SmtpProvider(settings) };
}
