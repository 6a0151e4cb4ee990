/**
 * Parses raw broker responses: splits the socket stream into frames and reads the result of a produce request. Returns
 * no error code if in doubt, because a wrong code would give a job the wrong outcome.
 */

const SIZE_BYTES = 4;
const CORRELATION_BYTES = 4;
const STRING_SIZE_BYTES = 2;
const COUNT_BYTES = 4;
const PARTITION_BYTES = 4;
const ERROR_CODE_BYTES = 2;

/** Splits a byte stream into length-prefixed frames. */
export class ResponseFrames {
  private buffered: Buffer = Buffer.alloc(0);
  private isCorrupt = false;

  /** Returns the frames that `chunk` completes, without their length prefix. */
  push(chunk: Buffer): Buffer[] {
    const frames: Buffer[] = [];
    if (this.isCorrupt) return frames;
    this.buffered = this.buffered.length === 0 ? chunk : Buffer.concat([this.buffered, chunk]);
    while (this.buffered.length >= SIZE_BYTES) {
      const size = this.buffered.readInt32BE(0);
      // After an invalid length the frame boundaries are unknown, so ignore the rest of the stream.
      this.isCorrupt = size < CORRELATION_BYTES;
      if (this.isCorrupt || this.buffered.length < SIZE_BYTES + size) break;
      frames.push(this.buffered.subarray(SIZE_BYTES, SIZE_BYTES + size));
      this.buffered = this.buffered.subarray(SIZE_BYTES + size);
    }
    return frames;
  }
}

export const readCorrelationId = (frame: Buffer): number => frame.readInt32BE(0);

/** Returns the error code (0 is success), or `undefined` if the response is unreadable or covers several partitions. */
export function readErrorCode(frame: Buffer): number | undefined {
  return readSinglePartition(frame, (errorCodeAt) => frame.readInt16BE(errorCodeAt));
}

/**
 * True if the broker may have appended the records to its log. False only if the response has no offset.
 *
 * An error code does not prove that nothing was appended. A broker may append the records and then lose leadership
 * before they are fully replicated. It then responds NOT_LEADER with an offset, and the new leader may have the
 * records.
 */
export function mayBeAppended(frame: Buffer): boolean {
  return (
    readSinglePartition(frame, (errorCodeAt) => frame.readBigInt64BE(errorCodeAt + ERROR_CODE_BYTES) >= 0n) ?? true
  );
}

/** If the response covers exactly one partition, calls `read` with the byte position of its error code. */
function readSinglePartition<T>(frame: Buffer, read: (errorCodeAt: number) => T): T | undefined {
  try {
    const nameAt = CORRELATION_BYTES + COUNT_BYTES;
    const partitionCountAt = nameAt + STRING_SIZE_BYTES + frame.readInt16BE(nameAt);
    const isSingle = frame.readInt32BE(CORRELATION_BYTES) === 1 && frame.readInt32BE(partitionCountAt) === 1;
    return isSingle ? read(partitionCountAt + COUNT_BYTES + PARTITION_BYTES) : undefined;
  } catch {
    return undefined;
  }
}
