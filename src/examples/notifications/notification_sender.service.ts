/**
 * Delivers notifications and maps job outcomes to notification statuses. The engine handles priorities, retries, rate
 * limits and recovery after a worker crash.
 */
import { Inject, Injectable, Logger, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { createHmac } from 'node:crypto';
import {
  CLOCK,
  InvalidInputError,
  JobControl,
  JobPostponed,
  JobRejected,
  JobTargetsRegistry,
  SideEffectService,
  TargetUnreachable,
} from '../../index.js';
import type { Clock, ForeignTx, Job, JobContext, JobEnd, Tx } from '../../index.js';
import { toLoggableError } from './loggable_error.js';
import {
  CHANNELS,
  STATUS_AFTER,
  JOB_PRIORITY_BY_NAME,
  type Channel,
  type StoredStatus,
} from './notification.policy.js';
import type { Notification } from './notifications.schema.js';
import { NotificationsStore } from './notifications.store.js';
import { ProviderError, PROVIDERS, type Provider, type Providers } from './delivery_provider.types.js';
import { SETTINGS_TOKEN, type Settings } from './settings.js';
import { WebhooksService } from './webhooks.service.js';

/** The job payload. It leaves out the recipient, because operators who inspect jobs must not see personal data. */
interface Delivery {
  id: string;
  /** HMAC of the recipient, used as the rate-limit key. It cannot be linked to a person without the secret. */
  recipient_hash: string;
}

/** Each channel has its own target, so a provider outage delays only that channel. */
export const targetOf = (channel: Channel): string => `notify:${channel.toLowerCase()}`;
export const DELIVERY_TARGETS = CHANNELS.map(targetOf);

const log = new Logger('notifications');
const DAY_MS = 86_400_000;
/**
 * The engine may count a job against the rate limit up to a second before the job starts. This margin is added to the
 * rate-limit window, so that the limit also holds for the actual start times.
 */
const TICKET_LEAD_MS = 1_000;

@Injectable()
export class DeliveriesService implements OnModuleInit, OnApplicationShutdown {
  constructor(
    @Inject(SETTINGS_TOKEN) private readonly settings: Settings,
    @Inject(PROVIDERS) private readonly providers: Providers,
    @Inject(NotificationsStore) private readonly notifications: NotificationsStore,
    @Inject(WebhooksService) private readonly webhooks: WebhooksService,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(SideEffectService) private readonly jobs: SideEffectService,
    @Inject(JobControl) private readonly control: JobControl,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /**
   * Registers the targets in code, because their options depend on the settings. A target with fixed options can use
   * the `@JobTarget` decorator instead.
   */
  async onModuleInit(): Promise<void> {
    const { settings } = this;
    for (const channel of CHANNELS) {
      this.targets.register<Delivery>({
        name: targetOf(channel),
        lane: 'long',
        concurrency: settings.CONCURRENCY,
        timeout_ms: settings.PROVIDER_TIMEOUT_MS + 20_000, // Leaves time to store the provider's response.
        max_attempts: settings.MAX_ATTEMPTS,
        max_crashes: settings.MAX_CRASHES,
        retry: { base_ms: settings.BASE_RETRY_DELAY_MS, cap_ms: settings.MAX_RETRY_DELAY_MS },
        rate_limit: {
          key: ({ payload }) => payload.recipient_hash,
          limit: settings.RECIPIENT_LIMIT,
          window_ms: settings.RECIPIENT_WINDOW_SECONDS * 1_000 + TICKET_LEAD_MS,
          scope: 'recipients', // Shared by all channels.
          per: 'job', // A retry within the window does not count against the limit again.
        },
        keep_dead_ms: settings.KEEP_DAYS * DAY_MS,
        handler: (job, ctx) => this.deliver(job, ctx),
        on_end: (job, end, tx) => this.onJobEnd(job.payload.id, end, tx),
      });
    }
    if (settings.APP_ROLE !== 'api') await Promise.all(this.mapProviders((provider) => provider.verify()));
  }

  onApplicationShutdown(): void {
    this.mapProviders((provider) => provider.close());
  }

  /** Enqueues the delivery job. Call it in the transaction that writes the notification. */
  async enqueue(notification: Notification, tx: ForeignTx): Promise<void> {
    const { _id: id, channel, recipient, priority, due_at: run_at, expires_at: start_before } = notification;
    if (!this.providers[channel]) {
      throw new InvalidInputError('no_provider', `channel: no provider is configured for ${channel}`, 'channel');
    }
    const recipient_hash = createHmac('sha256', this.settings.RECIPIENT_SECRET).update(recipient).digest('hex');
    const options = { dedupe_key: id, priority: JOB_PRIORITY_BY_NAME[priority], run_at, start_before };
    await this.jobs.enqueue(targetOf(channel), { id, recipient_hash } satisfies Delivery, options, tx);
  }

  /**
   * Retries the dead job of a failed notification. If that job no longer exists, enqueues a new one. The job is missing
   * if the notification expired or if an admin skipped (deleted) the job.
   */
  async retry(id: string, channel: Channel, tx: ForeignTx): Promise<void> {
    // If the job still exists, `onJobEnd` updates the notification.
    if ((await this.control.retry(targetOf(channel), id, tx)) !== 'gone') return;
    const notification = await this.notifications.transition(id, 'PENDING', { at: this.clock.now() }, tx);
    if (notification) await this.enqueue(notification, tx);
  }

  private async deliver({ payload: { id }, crashes }: Job<Delivery>, ctx: JobContext): Promise<void> {
    const notification = await this.notifications.find(id).catch((error: unknown) => {
      log.warn(JSON.stringify({ msg: 'notification cannot be read', id, ...toLoggableError(error) }));
      throw new JobPostponed({ delay_ms: 1_000 }); // Nothing was sent, so no attempt is counted.
    });
    if (notification?.status !== 'PENDING') return;
    ctx.signal.throwIfAborted(); // After a slow read, another worker may already own the job.
    await this.send(notification, ctx);
    // If the worker crashes here, the job runs again. The provider then detects the duplicate by its `delivery_key`.
    await ctx.complete((tx) => this.changeStatus(id, 'SENT', { attempts: ctx.attempt + crashes }, tx));
  }

  private async send({ _id: delivery_key, channel, recipient, payload }: Notification, ctx: JobContext): Promise<void> {
    const provider = this.providers[channel];
    // The channel's provider was removed from the configuration after the enqueue. Let the job wait until it is back.
    if (!provider) throw new TargetUnreachable('no_provider');
    const timeout = AbortSignal.timeout(this.settings.PROVIDER_TIMEOUT_MS);
    const signal = AbortSignal.any([ctx.signal, timeout]);
    const message = { delivery_key, channel, recipient, payload: JSON.parse(payload) as Record<string, unknown> };
    try {
      await Promise.race([provider.send(message, signal), rejectOnAbort(signal)]);
    } catch (error) {
      if (ctx.signal.aborted) throw ctx.signal.reason;
      throw timeout.aborted ? new Error('provider_timeout') : asJobError(error);
    }
  }

  /**
   * Updates the notification's status when its job ends without success, or when an operator retries the dead job. The
   * engine also calls this hook if an operator changes the job in the admin console.
   */
  private async onJobEnd(id: string, { why, error, attempts, crashes }: JobEnd, tx: Tx): Promise<void> {
    const status = STATUS_AFTER[why];
    if (status)
      await this.changeStatus(
        id,
        status,
        { attempts: attempts + crashes, error: ERROR_BY_END_REASON[why] ?? error },
        tx,
      );
  }

  private async changeStatus(
    id: string,
    status: StoredStatus,
    details: { attempts: number; error?: string },
    tx: Tx,
  ): Promise<void> {
    const notification = await this.notifications.transition(id, status, { at: this.clock.now(), ...details }, tx);
    if (notification) await this.webhooks.announce(notification, tx);
  }

  private mapProviders<T>(work: (provider: Provider) => T): T[] {
    return [...new Set(Object.values(this.providers))].map(work);
  }
}

const ERROR_BY_END_REASON: Readonly<Partial<Record<JobEnd['why'], string>>> = {
  too_late: 'expired',
  pod_died: 'worker_died',
};

/** Rejects when the signal aborts, so that a provider that ignores the signal cannot block a worker. */
function rejectOnAbort(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason), { once: true }));
}

/**
 * Maps a provider failure to a job error. The engine stores and logs the job error's message. So that message contains
 * only an error code, and never the provider's own text.
 */
function asJobError(error: unknown): Error {
  if (!(error instanceof ProviderError)) {
    log.error(JSON.stringify({ msg: 'provider failed', ...toLoggableError(error) }));
    return new Error('provider_failed');
  }
  const { kind, code, retry_after_ms } = error;
  if (kind === 'refused') return new JobRejected(code);
  if (kind === 'away') return new TargetUnreachable(code, { retry_after_ms });
  return Object.assign(new Error(code), { retry_after_ms });
}
