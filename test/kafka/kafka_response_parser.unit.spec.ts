import { describe, expect, it } from '@jest/globals';
import { ResponseFrames, readCorrelationId, mayBeAppended, readErrorCode } from '../../src/kafka/response_parser.js';
import { encodeProduceResponse, type Request } from '../faults/harness/kafka_protocol.js';

const response = (correlation: number, ...errors: number[]): Buffer => {
  const parts = errors.map((error, partition) => ({ topic: 'orders', partition, error, offset: 7 }));
  return encodeProduceResponse({ correlation } as Request, parts);
};

describe('the Kafka response parser', () => {
  it.each([1, 3, 4, 5, 1_000])('reassembles frames from chunks of %d bytes', (size) => {
    const stream = Buffer.concat([response(1, 0), response(2, 20), response(3, 0, 6)]);
    const frames = new ResponseFrames();
    const found: Buffer[] = [];
    for (let at = 0; at < stream.length; at += size) found.push(...frames.push(stream.subarray(at, at + size)));
    expect(found.map(readCorrelationId)).toEqual([1, 2, 3]);
    expect(found.map(readErrorCode)).toEqual([0, 20, undefined]);
  });

  it.each([-1, 0, 3])('stops parsing after an invalid frame length of %d', (size) => {
    const frames = new ResponseFrames();
    const wrong = Buffer.alloc(64);
    wrong.writeInt32BE(size);
    expect(frames.push(wrong)).toEqual([]);
    expect(frames.push(response(1, 0))).toEqual([]);
  });

  it.each([4, 8, 12, 20])('returns no error code for a response truncated to %d bytes', (size) => {
    expect(readErrorCode(response(1, 20).subarray(4, 4 + size))).toBeUndefined();
    expect(mayBeAppended(response(1, 20).subarray(4, 4 + size))).toBe(true);
  });

  it.each([
    [-1, false],
    [0, true],
    [7, true],
  ])('derives from offset %d whether the records may be appended: %s', (offset, expected) => {
    const parts = [{ topic: 'orders', partition: 0, error: 6, offset }];
    const frame = encodeProduceResponse({ correlation: 1 } as Request, parts).subarray(4);
    expect([readErrorCode(frame), mayBeAppended(frame)]).toEqual([6, expected]);
  });
});
