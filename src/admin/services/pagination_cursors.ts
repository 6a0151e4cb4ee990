/**
 * Encodes and decodes the opaque pagination cursors of admin lists. Each decoder throws 400 `invalid_cursor` for a
 * string that its encoder could not have produced.
 */
import mongoose from 'mongoose';
import { isPlainText, MAX_TEXT_CHARS } from '../http/field_validators.js';
import { invalidCursor } from '../http/pagination_params.dto.js';
import type { KeyPosition, JobPosition } from '../store/blocked_keys.store.js';
import { JobLane } from '../../jobs/jobs.types.js';
import type { LanePosition } from '../../jobs/store/job_control.store.js';
import { parseLanePosition, formatLanePosition } from '../../jobs/store/pagination_cursor.js';
import type { ScanPosition } from '../store/limited_job_scan.store.js';

/**
 * The length of a cursor that contains only an `_id`. The cursors from `encodeJobCursor` are always longer, so the
 * length shows which kind of cursor a client sent.
 */
export const ID_CURSOR_CHARS = 16;

/** Encodes the id (12 bytes), followed by `closed_at` (8 bytes) if the list is sorted by that field. */
export function encodeScanCursor({ _id, closed_at }: ScanPosition): string {
  const time = Buffer.alloc(closed_at ? 8 : 0);
  if (closed_at) time.writeBigInt64BE(BigInt(closed_at.getTime()));
  return Buffer.concat([Buffer.from(_id.toHexString(), 'hex'), time]).toString('base64url');
}

/**
 * Decodes a cursor into a scan position. `by` is the list's sort field (default: `_id`). A cursor that was created for
 * another sort field is rejected.
 */
export function decodeScanCursor(cursor: string | undefined, by?: 'closed_at'): ScanPosition | undefined {
  if (cursor === undefined) return undefined;
  if (!/^[\w-]+$/.test(cursor) || cursor.length !== (by ? 27 : ID_CURSOR_CHARS)) throw invalidCursor();
  const bytes = Buffer.from(cursor, 'base64url');
  const _id = new mongoose.Types.ObjectId(bytes.subarray(0, 12).toString('hex'));
  if (!by) return { _id };
  const closed_at = new Date(Number(bytes.readBigInt64BE(12)));
  if (Number.isNaN(closed_at.getTime())) throw invalidCursor();
  return { _id, closed_at };
}

/** Encodes a position in a lane's list of waiting jobs. */
export const encodeLaneCursor = (lane: JobLane, position: LanePosition): string =>
  `${lane}-${formatLanePosition(position)}`;

export function decodeLaneCursor(cursor: string | undefined): { lane: JobLane; after: LanePosition } | undefined {
  if (cursor === undefined) return undefined;
  const lane = Object.values(JobLane).find((each) => cursor.startsWith(`${each}-`));
  const after = lane && parseLanePosition(cursor.slice(lane.length + 1), lane);
  if (!lane || !after) throw invalidCursor();
  return { lane, after };
}

export function encodeKeyCursor({ target, partition, order_key }: KeyPosition): string {
  return encodeParts([target, partition, order_key]);
}

export function decodeKeyCursor(cursor: string | undefined, expectedTarget?: string): KeyPosition | undefined {
  if (cursor === undefined) return undefined;
  const [target, partition, order_key] = decodeParts(cursor);
  if (!isPlainText(target, MAX_TEXT_CHARS) || !isPlainText(order_key, MAX_TEXT_CHARS)) throw invalidCursor();
  // If the list is filtered by target, reject a cursor that belongs to another target.
  if (expectedTarget !== undefined && target !== expectedTarget) throw invalidCursor();
  if (!Number.isSafeInteger(partition) || (partition as number) < 0) throw invalidCursor();
  return { target, partition: partition as number, order_key };
}

export function encodeJobCursor({ target, version, _id }: JobPosition): string {
  return encodeParts([target, version, _id.toHexString()]);
}

export function decodeJobCursor(cursor: string): JobPosition {
  const [target, version, id] = decodeParts(cursor);
  if (!isPlainText(target, MAX_TEXT_CHARS) || typeof version !== 'number') throw invalidCursor();
  if (typeof id !== 'string' || !/^[0-9a-f]{24}$/.test(id)) throw invalidCursor();
  return { target, version, _id: new mongoose.Types.ObjectId(id) };
}

const encodeParts = (parts: readonly unknown[]): string => Buffer.from(JSON.stringify(parts)).toString('base64url');

function decodeParts(cursor: string): unknown[] {
  const parts = parse(cursor);
  if (!Array.isArray(parts) || parts.length !== 3) throw invalidCursor();
  return parts as unknown[];
}

function parse(cursor: string): unknown {
  if (!/^[\w-]+$/.test(cursor)) return undefined;
  try {
    return JSON.parse(Buffer.from(cursor, 'base64url').toString('utf8'));
  } catch {
    return undefined;
  }
}
