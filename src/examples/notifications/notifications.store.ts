/** Database access for notifications. */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { InjectConnection } from '@nestjs/mongoose';
import type { Connection, mongo } from 'mongoose';
import type { ForeignTx } from '../../index.js';
import { REACHED_FROM, type StoredStatus } from './notification.policy.js';
import { prepareNotifications, type TimelineEntry, type Notification } from './notifications.schema.js';
import { SETTINGS_TOKEN, type Settings } from './settings.js';

export interface ListFilter {
  status?: StoredStatus | undefined;
  recipient?: string | undefined;
  ids?: readonly string[];
  webhook?: Notification['webhook'];
  /** Excludes notifications that have expired by this time. */
  validAt?: Date;
}

/** The last notification of a page. */
export type PagePosition = Pick<Notification, 'created_at' | '_id'>;

/** Counting stops at this limit, so that a metrics request never scans the whole collection. */
const MAX_COUNT = 10_000;
const DAY_MS = 86_400_000;
/** Older timeline entries are dropped, so that repeated retries cannot grow a document without limit. */
const MAX_TIMELINE_ENTRIES = 100;

const withEntry = (entry: TimelineEntry) => ({ timeline: { $each: [entry], $slice: -MAX_TIMELINE_ENTRIES } });

@Injectable()
export class NotificationsStore implements OnModuleInit {
  private collection: mongo.Collection<Notification>;

  constructor(
    @InjectConnection() private readonly connection: Connection,
    @Inject(SETTINGS_TOKEN) private readonly settings: Settings,
  ) {}

  async onModuleInit(): Promise<void> {
    this.collection = await prepareNotifications(this.connection);
  }

  async insert(notification: Notification, { session }: ForeignTx): Promise<void> {
    await this.collection.insertOne(notification, { session });
  }

  find(_id: string, tx?: ForeignTx): Promise<Notification | null> {
    return this.collection.findOne({ _id }, { session: tx?.session });
  }

  findByKey(idempotency_key: string): Promise<Notification | null> {
    return this.collection.findOne({ idempotency_key });
  }

  /** Changes the status and returns the updated notification. Returns null if the transition is not allowed. */
  transition(
    _id: string,
    status: StoredStatus,
    { at, attempts, error }: { at: Date; attempts?: number; error?: string | undefined },
    { session }: ForeignTx,
  ): Promise<Notification | null> {
    const entry = { at, event: status, ...(error && { error }) };
    const reopen = {
      $set: { status, attempts: 0 },
      $unset: { ended_at: 1, delete_at: 1, last_error: 1, webhook: 1 },
      $inc: { redrives: 1 },
    } as const;
    const delete_at = new Date(at.getTime() + this.settings.KEEP_DAYS * DAY_MS);
    const details = { ...(attempts !== undefined && { attempts }), ...(error && { last_error: error }) };
    const finish = { $set: { status, ...details, ended_at: at, delete_at } };
    return this.collection.findOneAndUpdate(
      { _id, status: { $in: [...REACHED_FROM[status]] } },
      { ...(status === 'PENDING' ? reopen : finish), $push: withEntry(entry) },
      { session, returnDocument: 'after' },
    );
  }

  async appendToTimeline(_id: string, entry: TimelineEntry, tx?: ForeignTx): Promise<void> {
    await this.collection.updateOne({ _id }, { $push: withEntry(entry) }, { session: tx?.session });
  }

  /**
   * Stores the delivery state of a notification's webhook. The filter includes `redrives` (the number of manual
   * retries), so that a webhook from before a retry cannot overwrite the state of a newer webhook.
   */
  async setWebhook(
    { _id, redrives }: Pick<Notification, '_id' | 'redrives'>,
    webhook: Notification['webhook'],
    entry: TimelineEntry | undefined,
    { session }: ForeignTx,
  ): Promise<void> {
    await this.collection.updateOne(
      { _id, redrives },
      { $set: { webhook }, ...(entry && { $push: withEntry(entry) }) },
      { session },
    );
  }

  /** Lists notifications, newest first. For a later page, pass the last notification of the previous page. */
  list(filter: ListFilter, limit: number, after?: PagePosition): Promise<Notification[]> {
    const afterCursor = after && {
      created_at: { $lte: after.created_at }, // Bounds the index scan.
      $or: [{ created_at: { $lt: after.created_at } }, { _id: { $lt: after._id } }],
    };
    return this.collection
      .find({ ...toQuery(filter), ...afterCursor }, { sort: { created_at: -1, _id: -1 }, limit })
      .toArray();
  }

  oldest(filter: ListFilter, limit: number): Promise<Pick<Notification, '_id'>[]> {
    return this.collection
      .find(toQuery(filter), { sort: { created_at: 1, _id: 1 }, limit, projection: { _id: 1 } })
      .toArray();
  }

  count(filter: ListFilter): Promise<number> {
    return this.collection.countDocuments(toQuery(filter), { limit: MAX_COUNT });
  }

  /** Counts finished notifications by status, and webhooks by state. */
  async countAll() {
    const count = async (name: 'status' | 'webhook', values: readonly string[]): Promise<Record<string, number>> =>
      Object.fromEntries(await Promise.all(values.map(async (value) => [value, await this.count({ [name]: value })])));
    return {
      status: await count('status', ['SENT', 'FAILED', 'DEAD_LETTERED', 'CANCELLED']),
      webhook: await count('webhook', ['PENDING', 'DELIVERED', 'GIVEN_UP']),
    };
  }
}

const toQuery = ({ status, recipient, ids, webhook, validAt }: ListFilter): mongo.Filter<Notification> => ({
  ...(status && { status }),
  ...(recipient !== undefined && { recipient }),
  ...(webhook && { webhook }),
  ...(validAt && { expires_at: { $not: { $lte: validAt } } }),
  ...(ids && { _id: { $in: [...ids] } }),
});
