/** Encodes a position in a list of waiting jobs as an opaque pagination cursor. */
import mongoose from 'mongoose';
import { JobLane } from '../jobs.types.js';
import type { LanePosition } from './job_control.store.js';

/** Dates are encoded as epoch milliseconds, and the job id as a hex string. */
export function formatLanePosition(position: LanePosition): string {
  const parts = position.map((part) => (part instanceof Date ? part.getTime() : part));
  return Buffer.from(JSON.stringify(parts)).toString('base64url');
}

/** Returns undefined if `text` is not a valid cursor for this lane. */
export function parseLanePosition(text: string, lane: JobLane): LanePosition | undefined {
  const parts = parse(text);
  const id = parts.pop();
  const [first, second, third, ...rest] = parts;
  const isId = typeof id === 'string' && /^[0-9a-f]{24}$/.test(id);
  if (!isId || rest.length > 0 || !Number.isSafeInteger(first)) return undefined;
  const _id = new mongoose.Types.ObjectId(id);
  if (lane === JobLane.fast && typeof second === 'string' && typeof third === 'number') {
    return [first, second, third, _id];
  }
  const isTime = Number.isSafeInteger(second) && third === undefined;
  return lane === JobLane.long && isTime ? [first, new Date(second as number), _id] : undefined;
}

function parse(text: unknown): unknown[] {
  try {
    const parts: unknown = JSON.parse(Buffer.from(String(text), 'base64url').toString('utf8'));
    return Array.isArray(parts) ? parts : [];
  } catch {
    return [];
  }
}
