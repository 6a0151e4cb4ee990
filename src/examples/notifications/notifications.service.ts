/** Creates, lists, cancels and retries notifications. */
import { ConflictException, Inject, Injectable, NotFoundException } from '@nestjs/common';
import { InjectConnection } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { CLOCK, inTransaction, InvalidInputError, JobControl, type Clock, type FoundJob } from '../../index.js';
import { DELIVERY_TARGETS, DeliveriesService, targetOf } from './notification_sender.service.js';
import { fingerprintOf, REACHED_FROM, resolveSendTimes } from './notification.policy.js';
import type { BulkRedriveDto, ListDto, NotificationDto, ScheduleDto } from './notifications.dto.js';
import type { Notification } from './notifications.schema.js';
import { NotificationsStore, type ListFilter, type PagePosition } from './notifications.store.js';

/** How many notifications a bulk retry updates concurrently. */
const REDRIVE_CONCURRENCY = 10;

@Injectable()
export class NotificationsService {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    @Inject(NotificationsStore) private readonly notifications: NotificationsStore,
    @Inject(DeliveriesService) private readonly deliveries: DeliveriesService,
    @Inject(JobControl) private readonly control: JobControl,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /** Creates a notification. For a repeated request, returns the existing notification with `replayed: true`. */
  async schedule(request: ScheduleDto): Promise<{ notification: NotificationDto; replayed: boolean }> {
    const fingerprint = fingerprintOf(request);
    try {
      return { notification: toDto(await this.create(request, fingerprint)), replayed: false };
    } catch (error) {
      // Check whether this request repeats an earlier one. The unique index on the idempotency key rejects a repeated
      // request, even a concurrent one. But a repeated request can also fail because its `expiresAt` has passed, so
      // check after any kind of error.
      const first = await this.notifications.findByKey(request.idempotencyKey);
      if (!first) throw error;
      if (first.fingerprint === fingerprint) return { notification: await this.loadDto(first), replayed: true };
      throw new ConflictException('this idempotencyKey was used for another notification');
    }
  }

  /** Writes the notification and its job in one transaction. */
  private async create(request: ScheduleDto, fingerprint: string): Promise<Notification> {
    const now = this.clock.now();
    const { due, expires } = resolveSendTimes(request, now);
    const notification: Notification = {
      _id: randomUUID(),
      idempotency_key: request.idempotencyKey,
      fingerprint,
      channel: request.channel,
      recipient: request.recipient,
      payload: JSON.stringify(request.payload),
      priority: request.priority,
      status: 'PENDING',
      due_at: due,
      ...(expires && { expires_at: expires }),
      attempts: 0,
      redrives: 0,
      timeline: [{ at: now, event: 'PENDING' }],
      created_at: now,
    };
    await inTransaction(this.connection, async (tx) => {
      await this.notifications.insert(notification, tx);
      await this.deliveries.enqueue(notification, tx);
    });
    return notification;
  }

  async get(id: string): Promise<NotificationDto> {
    return this.loadDto(orNotFound(await this.notifications.find(id)));
  }

  async list({
    status,
    recipient,
    limit,
    cursor,
  }: ListDto): Promise<{ items: NotificationDto[]; nextCursor?: string }> {
    const filter: ListFilter = { status: status === 'PROCESSING' ? 'PENDING' : status, recipient };
    if (status === 'PROCESSING') filter.ids = await this.findRunningIds();
    const page = await this.notifications.list(filter, limit, cursor === undefined ? undefined : readCursor(cursor));
    const items = await this.loadDtos(page);
    return {
      items: status === undefined ? items : items.filter((item) => item.status === status),
      ...(page.length === limit && { nextCursor: writeCursor(page.at(-1)!) }),
    };
  }

  /** Cancels a pending notification so that it is never sent. Responds with 409 if sending has already started. */
  async cancel(id: string): Promise<NotificationDto> {
    return inTransaction(this.connection, async (tx) => {
      const notification = orNotFound(await this.notifications.find(id, tx));
      const { status, channel } = notification;
      if (status === 'CANCELLED') return toDto(notification);
      if (status !== 'PENDING') throw new ConflictException(`this notification is ${status}`);
      // `DeliveriesService.onJobEnd` updates the notification in the same transaction.
      const result = await this.control.cancel(targetOf(channel), id, tx);
      if (result !== 'cancelled') throw new ConflictException('this notification is being sent');
      return toDto(orNotFound(await this.notifications.find(id, tx)));
    });
  }

  /** Retries a failed notification with its attempts reset. The timeline records the operator and the reason. */
  async redrive(id: string, by: string, reason: string, delay_ms = 0): Promise<NotificationDto> {
    return inTransaction(this.connection, async (tx) => {
      const { status, channel, expires_at } = orNotFound(await this.notifications.find(id, tx));
      const now = this.clock.now();
      if (!REACHED_FROM.PENDING.includes(status)) throw new ConflictException(`this notification is ${status}`);
      if (expires_at && expires_at <= now) throw new ConflictException('this notification has expired');
      await this.notifications.appendToTimeline(id, { at: now, event: 'REDRIVE', by, reason }, tx);
      await this.deliveries.retry(id, channel, tx);
      // If the notification would expire during the delay, `reschedule` does nothing and the job runs immediately.
      if (delay_ms > 0) await this.control.reschedule(targetOf(channel), id, { delay_ms }, tx);
      return toDto(orNotFound(await this.notifications.find(id, tx)));
    });
  }

  /**
   * Retries the oldest matching notifications. The retries are spread over time, at the rate given in `perSecond`.
   * Concurrent calls never retry the same notification twice.
   */
  async redriveMany({ status, recipient, limit, perSecond, reason }: BulkRedriveDto, by: string) {
    const filter = { status, recipient, validAt: this.clock.now() };
    const chosen = await this.notifications.oldest(filter, limit);
    let retried = 0;
    for (let first = 0; first < chosen.length; first += REDRIVE_CONCURRENCY) {
      const batch = chosen.slice(first, first + REDRIVE_CONCURRENCY).map(({ _id }, index) => {
        const delay_ms = Math.floor((first + index) / perSecond) * 1_000;
        return this.redrive(_id, by, reason, delay_ms).catch(ignoreLostRace);
      });
      retried += (await Promise.all(batch)).filter(Boolean).length;
    }
    return { retried, remaining: await this.notifications.count(filter) };
  }

  private async findRunningIds(): Promise<string[]> {
    const pages = await Promise.all(
      DELIVERY_TARGETS.map((target) => this.control.list(target, { state: 'running', limit: 1_000 })),
    );
    return pages.flatMap(({ jobs }) => jobs.map((job) => job.dedupe_key));
  }

  private async loadDto(notification: Notification): Promise<NotificationDto> {
    return (await this.loadDtos([notification]))[0]!;
  }

  /**
   * Converts notifications to DTOs. For each pending notification, reads its job to find out whether the job is running
   * and when it runs next.
   */
  private async loadDtos(notifications: readonly Notification[]): Promise<NotificationDto[]> {
    const pending = notifications.filter(({ status }) => status === 'PENDING');
    const jobs = await this.control.find(DELIVERY_TARGETS, pending.map(({ _id }) => _id)); // prettier-ignore
    return notifications.map((notification) => toDto(notification, jobs.get(notification._id)));
  }
}

function orNotFound(notification: Notification | null): Notification {
  if (!notification) throw new NotFoundException('no notification has this id');
  return notification;
}

/** Ignores a 404 or 409 error, which occurs if a concurrent request changed the notification first. */
function ignoreLostRace(error: unknown): undefined {
  if (!(error instanceof ConflictException || error instanceof NotFoundException)) throw error;
}

function toDto(notification: Notification, job?: FoundJob): NotificationDto {
  const running = job?.state === 'running';
  return {
    id: notification._id,
    recipient: notification.recipient,
    channel: notification.channel,
    priority: notification.priority,
    status: running ? 'PROCESSING' : notification.status,
    scheduledAt: notification.due_at,
    nextAttemptAt: job?.state === 'waiting' ? job.due_at : undefined,
    attemptCount: job ? job.attempts + job.crashes + Number(running) : notification.attempts,
    lastError: job?.error ?? notification.last_error,
    redriveCount: notification.redrives,
    webhook: notification.webhook,
    createdAt: notification.created_at,
    endedAt: notification.ended_at,
    timeline: notification.timeline,
  };
}

const writeCursor = ({ created_at, _id }: PagePosition): string =>
  Buffer.from(`${created_at.getTime()} ${_id}`).toString('base64url');

function readCursor(cursor: string): PagePosition {
  const [, time, _id] = /^(\d{1,15}) ([\w-]+)$/.exec(Buffer.from(cursor, 'base64url').toString()) ?? [];
  if (!_id)
    throw new InvalidInputError('invalid_cursor', 'cursor: expected the nextCursor of an earlier page', 'cursor');
  return { created_at: new Date(Number(time)), _id };
}
