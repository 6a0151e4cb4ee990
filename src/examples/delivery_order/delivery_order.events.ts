/**
 * The event of a changed delivery order: which topic, which key, which order. One change makes one event, whose
 * `dedupe_key` comes from the change itself: while its job is there, a replay of the change makes no second one. Later
 * receivers know it by its `event_id`.
 */
import { DeliveryMode, type EnqueueItem } from '../../index.js';
import { Channel, type DeliveryStatus } from './delivery_order.policy.js';

export interface DeliveryOrderChange {
  event_id: string;
  delivery_no: string;
  channel: Channel;
  /** Missing for a new order. */
  previous_status?: DeliveryStatus;
  status: DeliveryStatus;
  /** 1 for the new order, and one more for every change after it. */
  version: number;
  occurred_at: Date;
}

/** How long support finds an event that has arrived: "your order went out on Monday". */
const keep_done_ms = 7 * 24 * 3_600_000;

/** For `KafkaModule`. Retail takes no event twice; wholesale would rather see one twice than miss one. */
export const DELIVERY_ORDER_TOPICS = [
  {
    event: 'delivery_order_changed_retail',
    default_topic: 'delivery-orders-retail',
    delivery_mode: DeliveryMode.atMostOnce,
    keep_done_ms,
  },
  {
    event: 'delivery_order_changed_wholesale',
    default_topic: 'delivery-orders-wholesale',
    delivery_mode: DeliveryMode.atLeastOnce,
    keep_done_ms,
  },
];

/** If set, events go to this HTTP endpoint instead of Kafka. */
export const eventsUrl = (): string => process.env['EVENTS_URL']?.trim() ?? '';

export const targetOf = (topic: string): string => `${eventsUrl() ? 'http' : 'kafka'}:${topic}`;

const [RETAIL, WHOLESALE] = DELIVERY_ORDER_TOPICS;

export function changedEvent(change: DeliveryOrderChange): EnqueueItem {
  const { event, default_topic } = (change.channel === Channel.retail ? RETAIL : WHOLESALE)!;
  const { event_id, delivery_no, version } = change;
  return {
    target: targetOf(default_topic),
    code: event,
    key: delivery_no,
    version,
    dedupe_key: `${event}:${delivery_no}:${version}`,
    payload: { event, ...change },
    headers: { event_id },
  };
}
