/** Sends a webhook with the result of each notification. An unavailable receiver delays only the webhooks. */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { createHmac } from 'node:crypto';
import { CLOCK, JobTargetsRegistry, SideEffectService, TargetUnreachable } from '../../index.js';
import type { Clock, ForeignTx, Job, JobContext } from '../../index.js';
import type { Notification } from './notifications.schema.js';
import { NotificationsStore } from './notifications.store.js';
import { SETTINGS_TOKEN, type Settings } from './settings.js';

interface Webhook {
  eventId: string;
  jobId: string;
  status: Notification['status'];
  attemptCount: number;
  timestamp: string;
  /**
   * How often the notification had been retried manually before this webhook was created. The receiver does not get
   * this field.
   */
  round: number;
}

export const WEBHOOK_TARGET = 'notify:webhook';
const TIMEOUT_MS = 5_000;
const ANNOUNCED = new Set<Notification['status']>(['SENT', 'FAILED', 'DEAD_LETTERED']);

/** Computes `X-Webhook-Signature`. The timestamp is signed too, so an old webhook cannot be replayed. */
export const signatureOf = (secret: string, time: string, body: string): string =>
  createHmac('sha256', secret).update(`${time}.${body}`).digest('hex');

@Injectable()
export class WebhooksService implements OnModuleInit {
  constructor(
    @Inject(SETTINGS_TOKEN) private readonly settings: Settings,
    @Inject(NotificationsStore) private readonly notifications: NotificationsStore,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(SideEffectService) private readonly jobs: SideEffectService,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  onModuleInit(): void {
    this.targets.register<Webhook>({
      name: WEBHOOK_TARGET,
      delivery_mode: 'at_least_once',
      max_in_flight: 10,
      timeout_ms: 2 * TIMEOUT_MS,
      max_attempts: this.settings.WEBHOOK_MAX_ATTEMPTS,
      retry: { base_ms: this.settings.BASE_RETRY_DELAY_MS, cap_ms: this.settings.MAX_RETRY_DELAY_MS },
      keep_dead_ms: this.settings.KEEP_DAYS * 86_400_000,
      handler: (job, ctx) => this.send(job, ctx),
      on_end: ({ payload }, { state }, tx) =>
        state === 'waiting' ? this.recordState(payload, 'PENDING', tx) : this.recordState(payload, 'GIVEN_UP', tx),
    });
  }

  /**
   * Enqueues the webhook. Call it in the transaction that stores the notification's final status, so that each result
   * gets exactly one webhook job.
   */
  async announce({ _id, status, attempts, redrives, ended_at }: Notification, tx: ForeignTx): Promise<void> {
    if (this.settings.WEBHOOK_URL === '' || !ANNOUNCED.has(status) || !ended_at) return;
    const eventId = `${_id}:${redrives}`;
    const event = { eventId, jobId: _id, status, attemptCount: attempts, timestamp: ended_at.toISOString() };
    const webhook: Webhook = { ...event, round: redrives };
    await this.recordState(webhook, 'PENDING', tx);
    await this.jobs.enqueue(WEBHOOK_TARGET, webhook, { dedupe_key: eventId, key: _id, version: redrives }, tx);
  }

  private async send({ payload }: Job<Webhook>, ctx: JobContext): Promise<void> {
    const { round: _, ...event } = payload;
    const body = JSON.stringify(event);
    const time = String(Math.floor(this.clock.now().getTime() / 1_000));
    const headers = {
      'content-type': 'application/json',
      'x-webhook-event-id': event.eventId,
      'x-webhook-timestamp': time,
      'x-webhook-signature': signatureOf(this.settings.WEBHOOK_SECRET, time, body),
    };
    const timeout = AbortSignal.timeout(TIMEOUT_MS);
    const request = {
      method: 'POST',
      headers,
      body,
      redirect: 'manual',
      signal: AbortSignal.any([ctx.signal, timeout]),
    };
    const response = await fetch(this.settings.WEBHOOK_URL, request as RequestInit).catch(() => {
      if (ctx.signal.aborted) throw ctx.signal.reason;
      throw timeout.aborted ? new Error('webhook_timeout') : new TargetUnreachable('webhook_receiver_away');
    });
    await response.body?.cancel();
    if (!response.ok) throw new Error(`webhook_answered_${response.status}`);
    await ctx.complete((tx) => this.recordState(payload, 'DELIVERED', tx));
  }

  private recordState(
    { jobId, round }: Webhook,
    state: NonNullable<Notification['webhook']>,
    tx: ForeignTx,
  ): Promise<void> {
    const entry = state === 'PENDING' ? undefined : ({ at: this.clock.now(), event: `WEBHOOK_${state}` } as const);
    return this.notifications.setWebhook({ _id: jobId, redrives: round }, state, entry, tx);
  }
}
