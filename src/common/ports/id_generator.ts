import { randomInt, randomUUID } from 'node:crypto';
import mongoose, { type Types } from 'mongoose';

/** Generates ids. The generator is injected so that tests can control the ids. */
export interface IdSource {
  /** Returns a unique, unguessable token for a lease or a claim. */
  token(): string;
  /**
   * Returns an id that sorts by time, so that MongoDB adds new ids at the end of an index. Within a process, the ids
   * always increase.
   */
  sortable(): string;
  /** Returns the `_id` for a job that is enqueued at the time `at`. */
  jobId(at: Date): Types.ObjectId;
}

export const ID_SOURCE = Symbol('sidelane.ids');

/** Range of the third UUID group: the version digit 7, followed by a 12-bit counter. */
const FIRST = 0x7000;
const LAST = 0x7fff;

/**
 * Generates version 7 UUIDs: milliseconds, a counter within the millisecond, and 62 random bits. The random bits come
 * from `randomUUID`, which buffers entropy. Fetching entropy for each id would be the most expensive part of building a
 * job.
 */
export function sortableIds(wall: () => number = () => Date.now()): () => string {
  let ms = 0;
  let count = LAST;
  let time = '';
  const begin = (at: number): void => {
    ms = at;
    count = FIRST;
    const digits = ms.toString(16).padStart(12, '0');
    time = `${digits.slice(0, 8)}-${digits.slice(8)}-`;
  };
  return () => {
    const now = wall();
    // If the clock stalls or goes back, keep incrementing the counter. On overflow, use the next millisecond.
    if (now > ms) begin(now);
    else if (count === LAST) begin(ms + 1);
    else count++;
    return `${time}${count.toString(16)}${randomUUID().slice(18)}`;
  };
}

const SECOND = 1_000;
const LAST_COUNT = 2 ** 24 - 1;

/**
 * Generates ObjectIds that sort by creation time with millisecond precision, across all processes whose clocks agree.
 * The driver's ObjectIds are precise only to the second. With those, jobs that two pods enqueue in the same second
 * would sort randomly.
 *
 * Layout: seconds (32 bits), milliseconds (10), random generator id (30), counter with a random start (24).
 */
export function jobIdGenerator(count = randomInt(LAST_COUNT)): (at: Date) => Types.ObjectId {
  const source = randomInt(2 ** 30);
  let ms = 0;
  return (at) => {
    // If the clock stalls or goes back, keep incrementing the counter. On overflow, use the next millisecond.
    if (at.getTime() > ms) ms = at.getTime();
    else if (count === LAST_COUNT) ms++;
    count = count === LAST_COUNT ? 0 : count + 1;
    const bytes = Buffer.allocUnsafe(12);
    bytes.writeUInt32BE(Math.floor(ms / SECOND), 0);
    bytes.writeUInt16BE(((ms % SECOND) << 6) | (source >>> 24), 4);
    bytes.writeUIntBE(source & 0xffffff, 6, 3);
    bytes.writeUIntBE(count, 9, 3);
    return new mongoose.Types.ObjectId(bytes);
  };
}

export const systemIds: IdSource = { token: () => randomUUID(), sortable: sortableIds(), jobId: jobIdGenerator() };
