// The system that receives the sample application's events: Kafka or a local HTTP server.

export const AT_MOST_ONCE_TOPIC = 'delivery-orders-retail';
export const AT_LEAST_ONCE_TOPIC = 'delivery-orders-wholesale';
export const TOPICS = [AT_MOST_ONCE_TOPIC, AT_LEAST_ONCE_TOPIC];

export interface Arrival {
  readonly topic: string;
  readonly event_id: string;
  readonly delivery_no: string;
  readonly status: string;
  readonly version: number;
}

export type OnArrival = (arrival: Arrival) => void;

export interface Receiver {
  readonly kind: 'kafka' | 'http';
  /** The environment variables that point a pod at this receiver. */
  readonly env: Readonly<Record<string, string>>;
  /** Makes the receiver stop responding for `ms`. Not available for a Kafka broker that the demo did not start. */
  freeze?(ms: number): Promise<void>;
  stop(): Promise<void>;
}

/** Parses a received message. Returns undefined if it is not an event of the sample application. */
export function parseArrival(topic: string, json: string): Arrival | undefined {
  try {
    const { event_id, delivery_no, status, version } = JSON.parse(json) as Arrival;
    return typeof delivery_no === 'string' ? { topic, event_id, delivery_no, status, version } : undefined;
  } catch {
    return undefined;
  }
}
