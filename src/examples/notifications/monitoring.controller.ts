/** The `/health` and `/metrics` routes, which both API and worker processes serve. */
import { Controller, Get, Header, Inject, Injectable, Req, Res } from '@nestjs/common';
import { ApiExcludeController } from '@nestjs/swagger';
import { HealthCheck, HealthCheckService, MongooseHealthIndicator, type HealthCheckResult } from '@nestjs/terminus';
import type { Request, Response } from 'express';
import { Gauge, Registry } from 'prom-client';
import { JobControl, JobsHealthIndicator } from '../../index.js';
import { DELIVERY_TARGETS } from './notification_sender.service.js';
import { NotificationsStore } from './notifications.store.js';

const PING_TIMEOUT_MS = 1_500;

@Injectable()
export class NotificationMetrics {
  private readonly gauges;

  constructor(
    @Inject(NotificationsStore) private readonly notifications: NotificationsStore,
    @Inject(JobControl) private readonly control: JobControl,
    /** The Prometheus registry, which also holds the engine's metrics. */
    @Inject(Registry) private readonly registry: Registry,
  ) {
    const gauge = (name: string, help: string, ...labelNames: string[]) =>
      new Gauge({ name, help, labelNames, registers: [registry] });
    this.gauges = {
      notifications: gauge('notifications', 'Notifications by status, up to 10,000 of each', 'status'),
      webhooks: gauge('notification_webhooks', 'Webhooks by state, up to 10,000 of each', 'state'),
      lag: gauge('notification_queue_lag_seconds', 'How long the oldest due notification has been waiting'),
    };
  }

  async read() {
    const [waiting, running, stored] = await Promise.all([
      this.control.count(DELIVERY_TARGETS, 'waiting'),
      this.control.count(DELIVERY_TARGETS, 'running'),
      this.notifications.countAll(),
    ]);
    return {
      notifications: { ...stored.status, PENDING: waiting.count, PROCESSING: running.count },
      webhooks: stored.webhook,
      queueLagSeconds: waiting.oldest_due_ms / 1_000,
    };
  }

  async text(): Promise<string> {
    const { notifications, webhooks, queueLagSeconds } = await this.read();
    for (const [status, count] of Object.entries(notifications)) this.gauges.notifications.set({ status }, count);
    for (const [state, count] of Object.entries(webhooks)) this.gauges.webhooks.set({ state }, count);
    this.gauges.lag.set(queueLagSeconds);
    return this.registry.metrics();
  }
}

@ApiExcludeController()
@Controller()
export class MonitoringController {
  constructor(
    @Inject(HealthCheckService) private readonly health: HealthCheckService,
    @Inject(MongooseHealthIndicator) private readonly database: MongooseHealthIndicator,
    @Inject(JobsHealthIndicator) private readonly jobs: JobsHealthIndicator,
    @Inject(NotificationMetrics) private readonly metrics: NotificationMetrics,
  ) {}

  /** Responds with 503 while the database is unavailable. */
  @Get('health')
  @HealthCheck()
  check(): Promise<HealthCheckResult> {
    return this.health.check([
      () => this.database.pingCheck('database', { timeout: PING_TIMEOUT_MS }),
      () => this.jobs.check(),
    ]);
  }

  /** Responds in the Prometheus text format if the `Accept` header asks for it, and with JSON otherwise. */
  @Get('metrics')
  @Header('Cache-Control', 'no-store')
  async scrape(@Req() request: Request, @Res() response: Response): Promise<void> {
    const isScraper = /text\/plain|openmetrics/.test(request.headers.accept ?? '');
    if (isScraper) response.type(Registry.PROMETHEUS_CONTENT_TYPE).send(await this.metrics.text());
    else response.json(await this.metrics.read());
  }
}
