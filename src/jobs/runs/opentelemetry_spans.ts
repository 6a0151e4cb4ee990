/**
 * Creates OpenTelemetry spans for enqueues and runs, connected by the W3C `traceparent` stored on the job. Without an
 * SDK, no spans are created and `traceparent` passes through unchanged. Spans never contain payloads, keys or headers,
 * and SDK errors never fail a run.
 */
import {
  context,
  INVALID_SPAN_CONTEXT,
  isSpanContextValid,
  ProxyTracerProvider,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  trace,
  type Context,
  type Span,
  type SpanContext,
  type SpanOptions,
} from '@opentelemetry/api';
import { logText } from '../policy/logged_error_text.js';

/** The trace context that is stored on a job. */
export interface TraceIds {
  readonly trace_id?: string | undefined;
  readonly traceparent?: string | undefined;
}

export interface TracedJob extends TraceIds {
  readonly code: string;
  readonly attempts: number;
}

const SYSTEM = { 'messaging.system': 'sidelane' };

/**
 * Wraps an enqueue in a producer span. Its parent is the active span or, if there is none, the request's `traceparent`.
 * `work` receives the trace ids to store on the jobs.
 */
export function inEnqueueSpan<T>(
  targets: readonly string[],
  request: TraceIds | undefined,
  work: (carried: TraceIds) => Promise<T>,
): Promise<T> {
  return isTracing() ? tracedEnqueue(targets, request, work) : work(request ?? {});
}

async function tracedEnqueue<T>(
  targets: readonly string[],
  request: TraceIds | undefined,
  work: (carried: TraceIds) => Promise<T>,
): Promise<T> {
  const active = context.active();
  const parent = trace.getSpan(active) ? active : withRemote(active, fromTraceparent(request?.traceparent));
  const [target] = targets;
  const hasSingleTarget = targets.every((name) => name === target);
  const span = startSpan(
    hasSingleTarget ? `enqueue ${target}` : 'enqueue',
    {
      kind: SpanKind.PRODUCER,
      attributes: {
        ...SYSTEM,
        'messaging.operation.type': 'send',
        'messaging.batch.message_count': targets.length,
        ...(hasSingleTarget && { 'messaging.destination.name': target! }),
      },
    },
    parent,
  );
  const own = toTraceparent(span.spanContext());
  const carried = own === undefined ? request : { trace_id: request?.trace_id ?? span.spanContext().traceId };
  try {
    return await context.with(trace.setSpan(parent, span), () =>
      work({ ...carried, traceparent: own ?? request?.traceparent }),
    );
  } catch (error) {
    safely(() => span.setStatus({ code: SpanStatusCode.ERROR, message: logText(error) }));
    throw error;
  } finally {
    safely(() => span.end());
  }
}

/**
 * Wraps a handler call in a consumer span, and passes the span's `traceparent` to the `work` callback. For a single
 * job, the span is a child of the enqueue span. For a batch, the span starts a new trace and links to each job's trace.
 */
export function inRunSpan<T extends { readonly kind: string }>(
  target: string,
  jobs: readonly TracedJob[],
  work: (traceparent: string | undefined) => Promise<T>,
): Promise<T> {
  return isTracing() ? tracedRun(target, jobs, work) : work(undefined);
}

async function tracedRun<T extends { readonly kind: string }>(
  target: string,
  jobs: readonly TracedJob[],
  work: (traceparent: string | undefined) => Promise<T>,
): Promise<T> {
  const origins = jobs.flatMap((job) => fromTraceparent(job.traceparent) ?? []);
  // Do not use the active trace context. The commit of an unrelated request may have woken the lane, and this run must
  // not join that request's trace.
  const parent = jobs.length === 1 ? withRemote(ROOT_CONTEXT, origins[0]) : ROOT_CONTEXT;
  const span = startSpan(
    `run ${target}`,
    {
      kind: SpanKind.CONSUMER,
      attributes: {
        ...SYSTEM,
        'messaging.operation.type': 'process',
        'messaging.destination.name': target,
        'messaging.batch.message_count': jobs.length,
        ...(jobs.length === 1 && { 'sidelane.code': jobs[0]!.code, 'sidelane.attempts': jobs[0]!.attempts }),
      },
      links: jobs.length === 1 ? [] : origins.map((origin) => ({ context: origin })),
    },
    parent,
  );
  try {
    const result = await context.with(trace.setSpan(parent, span), () => work(toTraceparent(span.spanContext())));
    safely(() => recordOutcome(span, result));
    return result;
  } finally {
    safely(() => span.end());
  }
}

function recordOutcome(span: Span, result: { readonly kind: string; readonly error?: unknown }): void {
  span.setAttribute('sidelane.outcome', result.kind);
  if ('error' in result) span.setStatus({ code: SpanStatusCode.ERROR, message: logText(result.error) });
}

function withRemote(base: Context, origin: SpanContext | undefined): Context {
  return origin ? trace.setSpanContext(base, origin) : base;
}

/** Formats a span as `00-<trace>-<span>-<flags>`. Returns undefined if the span is invalid. */
export function toTraceparent(span: SpanContext): string | undefined {
  if (!isSpanContextValid(span)) return undefined;
  return `00-${span.traceId}-${span.spanId}-${span.traceFlags.toString(16).padStart(2, '0')}`;
}

export function fromTraceparent(text: string | undefined): SpanContext | undefined {
  const parts = /^[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/.exec(text ?? '');
  if (!parts) return undefined;
  const [, traceId, spanId, flags] = parts;
  const span = { traceId: traceId!, spanId: spanId!, traceFlags: parseInt(flags!, 16), isRemote: true };
  return isSpanContextValid(span) ? span : undefined;
}

/** Returns true if a tracer provider is registered. Without one, creating spans would only slow down every job. */
function isTracing(): boolean {
  return (
    safely(() => {
      const provider = trace.getTracerProvider();
      return !(provider instanceof ProxyTracerProvider) || provider.getDelegateTracer('sidelane') !== undefined;
    }) ?? false
  );
}

function startSpan(name: string, options: SpanOptions, parent: Context): Span {
  const span = safely(() => trace.getTracer('sidelane').startSpan(name, options, parent));
  return span ?? trace.wrapSpanContext(INVALID_SPAN_CONTEXT);
}

/**
 * Makes a call to the OpenTelemetry SDK and ignores any error. The SDK may run the application's span processors and
 * samplers, and their errors must not fail a job.
 */
function safely<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch {
    return undefined;
  }
}
