// Minimal type declarations for the other queue libraries. They are installed only when a benchmark needs them, but
// type checking must also pass without them.
declare module 'agenda' {
  export class Agenda {
    constructor(options: object);
    readonly ready: Promise<void>;
    now(name: string, data: unknown): Promise<unknown>;
    define(name: string, processor: (job: { attrs: { data: unknown } }) => void, options: object): void;
    on(event: 'complete', listener: () => void): this;
    on(event: 'error', listener: (error: Error) => void): this;
    start(): Promise<void>;
    stop(): Promise<void>;
  }
}

declare module '@agendajs/mongo-backend' {
  export class MongoBackend {
    constructor(options: { mongo: unknown; collection: string });
  }
}

declare module '@openwar/mongodb-queue' {
  export interface MongoDbQueue<T> {
    createIndexes(): Promise<void>;
    add(payload: T): Promise<unknown>;
    get(): Promise<{ payload: T; ack: string } | undefined>;
    ack(ack: string): Promise<unknown>;
  }
  export default function mongoDbQueue<T>(db: unknown, name: string): MongoDbQueue<T>;
}

declare module 'bullmq' {
  interface Options {
    connection: { host: string; port: number };
    prefix: string;
  }
  export class Queue {
    constructor(name: string, options: Options & { defaultJobOptions: object });
    add(name: string, data: unknown): Promise<unknown>;
    addBulk(jobs: { name: string; data: unknown }[]): Promise<unknown>;
    obliterate(options: { force: boolean }): Promise<void>;
    close(): Promise<void>;
  }
  export class Worker {
    constructor(
      name: string,
      processor: (job: { data: unknown }) => Promise<void>,
      options: Options & { concurrency: number },
    );
    on(event: 'completed', listener: () => void): this;
    on(event: 'error', listener: (error: Error) => void): this;
    waitUntilReady(): Promise<unknown>;
    close(): Promise<void>;
  }
}
