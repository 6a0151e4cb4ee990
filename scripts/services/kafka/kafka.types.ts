// Controls a dedicated Kafka broker in a test or demo.

export interface KafkaHandle {
  kind: 'Apache Kafka' | 'kcat mock';
  brokers: string;
  readonly pid: number;
  /** Stops the process but keeps its topics and records for `restart`. */
  stop(): Promise<void>;
  /** Starts again on the same port with the same data. The mock broker keeps no data, and throws. */
  restart(): Promise<void>;
  /** Suspends the process. Connections stay open but get no responses. */
  freeze(): void;
  thaw(): void;
  /** Kills the process and deletes its data. */
  remove(): Promise<void>;
}
