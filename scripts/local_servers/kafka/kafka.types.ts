// Controls a dedicated Kafka broker in a test or demo.

export interface KafkaHandle {
  kind: 'Apache Kafka' | 'kcat mock';
  brokers: string;
  readonly pid: number;
  /** Stops the process but keeps its topics and records for `restart`. */
  stop(): Promise<void>;
  /** Restarts the broker with the same port and data. Throws for the mock broker, which cannot keep its data. */
  restart(): Promise<void>;
  /** Suspends the process. Connections stay open but get no responses. */
  freeze(): void;
  thaw(): void;
  /** Kills the process and deletes its data. */
  remove(): Promise<void>;
}
