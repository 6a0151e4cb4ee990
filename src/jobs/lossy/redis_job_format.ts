/** Converts between job documents and the Redis entries of lossy (best-effort) jobs. */
import mongoose from 'mongoose';
import { JobStatus, type JsonValue } from '../jobs.types.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { RegisteredTarget } from '../targets/target_options.js';

export const LOSSY_QUEUE = 'side_effect_lossy';

/** A lossy job as stored in Redis. Never rename a field, because pods with another Sidelane version may read it. */
export interface LossyData {
  target: string;
  code: string;
  key?: string;
  payload: JsonValue;
  trace_id?: string;
  actor?: Record<string, unknown>;
  headers?: Record<string, string>;
  version?: number;
  dedupe_key?: string;
  traceparent?: string;
}

export interface LossyJob {
  /** An ObjectId in hex. Used as the job id both in Redis and in the handler. */
  id: string;
  data: LossyData;
  bytes: number;
}

/**
 * Converts a job document to its Redis entry. `version` and `dedupe_key` come from the caller's enqueue `options`
 * instead of `doc`, so that the engine's default values are not stored.
 */
export function toLossyJob(doc: JobDoc, options: { version?: number; dedupe_key?: string }): LossyJob {
  const { target, code, key, payload, trace_id, actor, headers, traceparent } = doc;
  return {
    id: doc._id.toHexString(),
    bytes: doc.bytes,
    data: {
      target,
      code,
      ...(key !== undefined && { key }),
      payload,
      ...(trace_id !== undefined && { trace_id }),
      ...(actor !== undefined && { actor }),
      ...(headers !== undefined && { headers }),
      ...(options.version !== undefined && { version: options.version }),
      ...(options.dedupe_key !== undefined && { dedupe_key: options.dedupe_key }),
      ...(traceparent !== undefined && { traceparent }),
    },
  };
}

/** Returns the target name of a Redis entry, even if the rest of the entry is malformed. */
export function targetOf(data: unknown): string | undefined {
  const target = (data as { target?: unknown } | null | undefined)?.target;
  return typeof target === 'string' ? target : undefined;
}

/** Converts a Redis entry to an in-memory job document. Returns undefined if the entry is not a valid Sidelane job. */
export function fromLossyData(target: RegisteredTarget, id: string, at: Date, raw: unknown): JobDoc | undefined {
  if (!/^[0-9a-f]{24}$/.test(id) || !isLossyData(raw)) return undefined;
  const dedupe_key = raw.dedupe_key ?? id;
  return {
    _id: new mongoose.Types.ObjectId(id),
    ...raw,
    payload: raw.payload ?? null,
    lane: target.lane,
    order_key: raw.key ?? dedupe_key,
    partition: 0,
    version: raw.version ?? 0,
    dedupe_key,
    status: JobStatus.running,
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: at,
    next_run_at: at,
    bytes: 0,
    created_at: at,
    updated_at: at,
  };
}

function isLossyData(raw: unknown): raw is LossyData {
  if (typeof raw !== 'object' || raw === null) return false;
  const data = raw as Record<string, unknown>;
  const stringFields = ['key', 'trace_id', 'dedupe_key', 'traceparent'] as const;
  return (
    typeof data['target'] === 'string' &&
    typeof data['code'] === 'string' &&
    stringFields.every((name) => data[name] === undefined || typeof data[name] === 'string') &&
    (data['version'] === undefined || Number.isSafeInteger(data['version'])) &&
    ['actor', 'headers'].every((name) => data[name] === undefined || (typeof data[name] === 'object' && data[name]))
  );
}
