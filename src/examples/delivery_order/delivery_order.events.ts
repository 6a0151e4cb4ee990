/**
 * Builds the event for a change to a delivery order. The same change always gets the same `dedupe_key`, so a repeated
 * change creates no second event. This works only until the first event's job is deleted. After that, consumers can
 * deduplicate by `event_id`.
 */
import { DeliveryMode, type EnqueueItem } from '../../index.js';
import { Channel, type DeliveryStatus } from './status_transitions.policy.js';

export interface DeliveryOrderChange {
  event_id: string;
  delivery_no: string;
  channel: Channel;
  /** Not set for a new order. */
  previous_status?: DeliveryStatus;
  status: DeliveryStatus;
  /** Starts at 1 and increases with every change. */
  version: number;
  occurred_at: Date;
}

/** Delivered events are kept for a week, so that support staff can look up when one was sent. */
const keep_done_ms = 7 * 24 * 3_600_000;

/**
 * Topics for `KafkaModule`. Consumers of retail orders must never get a duplicate event. Consumers of wholesale orders
 * prefer a duplicate to a lost event.
 */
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
