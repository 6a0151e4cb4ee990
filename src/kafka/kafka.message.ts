/**
 * Converts a job to the Kafka record that consumers see. A `null` payload becomes the string `null`, not a tombstone.
 */
import { hash } from 'node:crypto';
import type { Job } from '../jobs/jobs.types.js';
import { JobRejected } from '../jobs/targets/target_errors.js';

export interface KafkaRecord {
  readonly topic: string;
  readonly key: string | null;
  readonly value: string;
  readonly headers: Readonly<Record<string, string>>;
}

export const INVALID_RECORD = 'not-sent, invalid record';

/** The W3C format: version, trace id, span id, flags. All-zero ids are invalid. */
const TRACEPARENT = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/;
const TRACE_ID = /^(?!0{32})[\da-f]{32}$/;

/** Throws `JobRejected` when the payload is empty. */
export function toRecord(job: Job, topic: string): KafkaRecord {
  const value = JSON.stringify(job.payload) as string | undefined;
  if (value === undefined) throw new JobRejected(`${INVALID_RECORD}: the payload is empty`);
  const headers = {
    event_id: job.id,
    ...job.headers,
    traceparent: traceparentOf(job),
    ...(job.trace_id !== undefined && { trace_id: job.trace_id }),
  };
  return { topic, key: job.key ?? null, value, headers };
}

/**
 * Returns the record's W3C `traceparent` header. Uses `job.traceparent` or, if that is not valid, the job's
 * `traceparent` header. If neither is valid, derives a value from `trace_id`, so that every attempt sends the same
 * value.
 */
function traceparentOf({ id, traceparent, trace_id = id, headers }: Job): string {
  const known = [traceparent, headers['traceparent']].find((text) => text !== undefined && TRACEPARENT.test(text));
  if (known !== undefined) return known;
  const plain = trace_id.replaceAll('-', '').toLowerCase();
  // End with the W3C flag "sampled" (`01`). The job has no sampling decision, and with `00` most consumers would not
  // record the trace.
  return `00-${TRACE_ID.test(plain) ? plain : hash('md5', trace_id, 'hex')}-${id.slice(-16)}-01`;
}
