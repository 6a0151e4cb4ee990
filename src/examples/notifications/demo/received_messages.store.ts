/** Storage for the mock provider and the mock webhook receiver. Real ones would have their own databases. */
import type { Connection } from 'mongoose';

/** A message that the mock provider received. `_id` is the message's idempotency key (`delivery_key`). */
export interface MockDelivery {
  _id: string;
  recipient: string;
  channel: string;
  /** How many times workers sent this message. */
  calls: number;
  /** When the provider first accepted the message. */
  delivered_at?: Date;
  /**
   * The message number, from the payload field named `no`. The demo uses this number to detect a message that was
   * delivered twice with different values of `delivery_key`.
   */
  no?: unknown;
}

/** One document per webhook event. */
export interface MockReceipt {
  _id: string;
  status: string;
  /** How many times the event arrived. More than 1 if the sender crashed before it recorded the delivery. */
  times: number;
}

const deliveriesOf = (connection: Connection) => connection.collection<MockDelivery>('mock_provider_deliveries');

/** To simulate an outage, insert a document with the channel name as `_id` into `mock_provider_outages`. */
export const isChannelDown = async (connection: Connection, channel: string): Promise<boolean> =>
  (await connection.collection<{ _id: string }>('mock_provider_outages').findOne({ _id: channel })) !== null;

/** Records a call to the mock provider. Returns the number of calls for this message, including this call. */
export async function recordCall(
  connection: Connection,
  _id: string,
  initialFields: Partial<MockDelivery>,
): Promise<number> {
  const update = { $inc: { calls: 1 }, $setOnInsert: initialFields };
  const delivery = await deliveriesOf(connection).findOneAndUpdate({ _id }, update, {
    upsert: true,
    returnDocument: 'after',
  });
  return delivery!.calls;
}

export async function recordDelivery(connection: Connection, _id: string, delivered_at: Date): Promise<void> {
  await deliveriesOf(connection).updateOne({ _id, delivered_at: { $exists: false } }, { $set: { delivered_at } });
}

export async function recordReceipt(connection: Connection, _id: string, status: string): Promise<void> {
  const receipts = connection.collection<MockReceipt>('mock_webhook_receipts');
  await receipts.updateOne({ _id }, { $inc: { times: 1 }, $setOnInsert: { status } }, { upsert: true });
}
