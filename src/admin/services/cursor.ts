/** Cursors of lists: opaque to clients, and checked when they come back. */
import mongoose from 'mongoose';
import { isPlainText, MAX_TEXT_CHARS } from '../http/field_validators.js';
import { invalidCursor } from '../http/paging.dto.js';
import type { KeyPlace, RowPlace } from '../store/blocked_keys.store.js';
import { JobLane } from '../../jobs/jobs.types.js';
import type { LanePlace } from '../../jobs/store/job_control.store.js';
import { readPlace, writePlace } from '../../jobs/store/lane_place.js';
import type { Place } from '../store/bounded_scan.store.js';

/** Of a place in the order of `_id`. A `rowCursor` is longer. */
export const PLACE_CHARS = 16;

/** Twelve bytes of the id; of a row that is ordered by its death also eight of the time. */
export function placeCursor({ _id, closed_at }: Place): string {
  const time = Buffer.alloc(closed_at ? 8 : 0);
  if (closed_at) time.writeBigInt64BE(BigInt(closed_at.getTime()));
  return Buffer.concat([Buffer.from(_id.toHexString(), 'hex'), time]).toString('base64url');
}

/** 400 `invalid_cursor` for anything that `placeCursor` did not make for a list in this order. */
export function readPlaceCursor(cursor: string | undefined, by?: 'closed_at'): Place | undefined {
  if (cursor === undefined) return undefined;
  if (!/^[\w-]+$/.test(cursor) || cursor.length !== (by ? 27 : PLACE_CHARS)) throw invalidCursor();
  const bytes = Buffer.from(cursor, 'base64url');
  const _id = new mongoose.Types.ObjectId(bytes.subarray(0, 12).toString('hex'));
  if (!by) return { _id };
  const closed_at = new Date(Number(bytes.readBigInt64BE(12)));
  if (Number.isNaN(closed_at.getTime())) throw invalidCursor();
  return { _id, closed_at };
}

/** Of a place in the order in which a lane runs. */
export const laneCursor = (lane: JobLane, place: LanePlace): string => `${lane}-${writePlace(place)}`;

/** 400 `invalid_cursor` for anything that `laneCursor` did not make. */
export function readLaneCursor(cursor: string | undefined): { lane: JobLane; after: LanePlace } | undefined {
  if (cursor === undefined) return undefined;
  const lane = Object.values(JobLane).find((each) => cursor.startsWith(`${each}-`));
  const after = lane && readPlace(cursor.slice(lane.length + 1), lane);
  if (!lane || !after) throw invalidCursor();
  return { lane, after };
}

export function keyCursor({ target, partition, order_key }: KeyPlace): string {
  return textCursor([target, partition, order_key]);
}

/** 400 `invalid_cursor` for anything that `keyCursor` could not have made, and for another target than `only`. */
export function readKeyCursor(cursor: string | undefined, only?: string): KeyPlace | undefined {
  if (cursor === undefined) return undefined;
  const [target, partition, order_key] = threeOf(cursor);
  if (!isPlainText(target, MAX_TEXT_CHARS) || !isPlainText(order_key, MAX_TEXT_CHARS)) throw invalidCursor();
  // The list of one target would go on with another target's keys.
  if (only !== undefined && target !== only) throw invalidCursor();
  if (!Number.isSafeInteger(partition) || (partition as number) < 0) throw invalidCursor();
  return { target, partition: partition as number, order_key };
}

export function rowCursor({ target, version, _id }: RowPlace): string {
  return textCursor([target, version, _id.toHexString()]);
}

/** 400 `invalid_cursor` for anything that `rowCursor` could not have made. */
export function readRowCursor(cursor: string): RowPlace {
  const [target, version, id] = threeOf(cursor);
  if (!isPlainText(target, MAX_TEXT_CHARS) || typeof version !== 'number') throw invalidCursor();
  if (typeof id !== 'string' || !/^[0-9a-f]{24}$/.test(id)) throw invalidCursor();
  return { target, version, _id: new mongoose.Types.ObjectId(id) };
}

const textCursor = (parts: readonly unknown[]): string => Buffer.from(JSON.stringify(parts)).toString('base64url');

function threeOf(cursor: string): unknown[] {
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
