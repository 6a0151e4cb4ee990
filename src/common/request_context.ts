import { AsyncLocalStorage } from 'node:async_hooks';

/**
 * The current actor and trace. An enqueue stores them in the job, and the engine restores them while the handler runs.
 * Jobs that the handler enqueues therefore continue the same trace.
 */
export interface RequestContext {
  /** Identifies the trace. If there is no trace, an enqueue generates a new id. */
  trace_id?: string;
  /** W3C `traceparent`. It is stored in the job and passed on in the Kafka headers. */
  traceparent?: string;
  /** The user or service that makes the request. Stored in the job unchanged. */
  actor?: Record<string, unknown>;
}

/** Holds the `RequestContext`. To use your own store (nestjs-cls, OpenTelemetry), pass it as the `context` option. */
export interface ContextStore {
  /** Returns the context of the calling code, if there is one. */
  current(): RequestContext | undefined;
  /** Runs `work` with `context` as the current context. */
  run<T>(context: RequestContext, work: () => T): T;
}

const storage = new AsyncLocalStorage<RequestContext>();

/** The default `ContextStore`, based on `AsyncLocalStorage`. */
export const requestContext: ContextStore = {
  current: () => storage.getStore(),
  run: (context, work) => storage.run(context, work),
};
