/** The `notifications` collection: document type, validator and indexes. */
import type { Connection, mongo } from 'mongoose';
import {
  CHANNELS,
  STATUSES,
  JOB_PRIORITY_BY_NAME,
  type Channel,
  type Priority,
  type StoredStatus,
} from './notification.policy.js';

export interface Notification {
  /** Also the delivery key, which providers use to detect duplicates. */
  _id: string;
  idempotency_key: string;
  /** Hash of the request that created the notification. */
  fingerprint: string;
  channel: Channel;
  recipient: string;
  /** Stored as a JSON string, so that MongoDB's rules for field names do not apply to client data. */
  payload: string;
  priority: Priority;
  status: StoredStatus;
  due_at: Date;
  /** No delivery attempt starts at or after this time. */
  expires_at?: Date;
  /**
   * The number of delivery attempts. A manual retry restarts the count. Updated when the notification gets a final
   * status.
   */
  attempts: number;
  last_error?: string;
  ended_at?: Date;
  /** When the TTL index deletes the notification. */
  delete_at?: Date;
  /** The number of manual retries. The webhook's event id includes it, so each retry gets its own webhook. */
  redrives: number;
  webhook?: 'PENDING' | 'DELIVERED' | 'GIVEN_UP';
  timeline: TimelineEntry[];
  created_at: Date;
}

export interface TimelineEntry {
  at: Date;
  event: StoredStatus | 'REDRIVE' | 'WEBHOOK_DELIVERED' | 'WEBHOOK_GIVEN_UP';
  error?: string;
  by?: string;
  reason?: string;
}

/** Guards against bugs: MongoDB rejects an unknown status, and a finished notification without `ended_at`. */
const VALIDATOR = {
  $and: [
    {
      $jsonSchema: {
        required: ['idempotency_key', 'fingerprint', 'recipient', 'payload', 'due_at', 'created_at', 'timeline'],
        properties: {
          channel: { enum: CHANNELS },
          priority: { enum: Object.keys(JOB_PRIORITY_BY_NAME) },
          status: { enum: STATUSES.filter((status) => status !== 'PROCESSING') },
          attempts: { bsonType: 'int', minimum: 0 },
          redrives: { bsonType: 'int', minimum: 0 },
        },
      },
    },
    {
      $or: [
        { status: 'PENDING', ended_at: { $exists: false } },
        { status: { $ne: 'PENDING' }, ended_at: { $type: 'date' } },
      ],
    },
  ],
};

const NEWEST_FIRST = { created_at: -1, _id: -1 } as const;
const NAMESPACE_EXISTS = 48;

/** Creates or updates the collection and its indexes. Idempotent, and safe to call from several pods concurrently. */
export async function prepareNotifications({ db }: Connection): Promise<mongo.Collection<Notification>> {
  const name = 'notifications';
  await db!.createCollection(name, { validator: VALIDATOR }).catch((error: { code?: unknown }) => {
    if (error.code !== NAMESPACE_EXISTS) throw error;
    return db!.command({ collMod: name, validator: VALIDATOR });
  });
  const collection = db!.collection<Notification>(name);
  await collection.createIndexes([
    { key: { idempotency_key: 1 }, unique: true },
    { key: NEWEST_FIRST },
    { key: { status: 1, ...NEWEST_FIRST } },
    { key: { recipient: 1, ...NEWEST_FIRST } },
    { key: { webhook: 1 } },
    { key: { delete_at: 1 }, expireAfterSeconds: 0 },
  ]);
  return collection;
}
