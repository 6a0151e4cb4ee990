import { describe, expect, it } from '@jest/globals';
import { hash } from 'node:crypto';
import type { Job } from '../../src/jobs/jobs.types.js';
import { toRecord } from '../../src/kafka/kafka.message.js';
import { createPartitioner, createRecordPartitioner } from '../../src/kafka/partitioner.js';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const md5 = (text: string): string => hash('md5', text, 'hex');

const job: Job = {
  id: '65f000000000000000000001',
  target: 'kafka:orders',
  code: 'order_changed',
  key: 'DO-1',
  version: 1,
  payload: { no: 'DO-1', note: null },
  dedupe_key: 'order_changed:DO-1:1',
  headers: {},
  attempts: 0,
  crashes: 0,
  created_at: new Date(0),
};

describe('the record of a job', () => {
  it('has the payload as JSON, the key, and the id as event_id', () => {
    expect(toRecord(job, 'orders')).toEqual({
      topic: 'orders',
      key: 'DO-1',
      value: '{"no":"DO-1","note":null}',
      headers: { event_id: job.id, traceparent: `00-${md5(job.id)}-0000000000000001-01` },
    });
  });

  it('uses the event_id header if the job has one, and includes the trace context', () => {
    const trace = { traceparent: `00-${TRACE}-00f067aa0ba902b7-00`, trace_id: TRACE };
    const traced = { ...job, headers: { event_id: 'mine', shop: '7' }, ...trace };
    expect(toRecord(traced, 'orders').headers).toEqual({ event_id: 'mine', shop: '7', ...trace });
  });

  it.each([
    ['from trace_id if there is no traceparent', TRACE, undefined, TRACE],
    ['from trace_id if the given traceparent is invalid', TRACE, '00-a-b-01', TRACE],
    ['from a trace_id with dashes', '4bf92f35-77b3-4da6-a3ce-929d0e0e4736', undefined, TRACE],
    ['from a stable hash of a non-W3C trace_id', 'request 7', undefined, md5('request 7')],
    [
      'from a hash of an all-zero trace_id',
      '0'.repeat(32),
      `00-${'0'.repeat(32)}-00f067aa0ba902b7-01`,
      md5('0'.repeat(32)),
    ],
  ])('has a valid traceparent: %s', (_, trace_id, traceparent, expected) => {
    const traced = { ...job, trace_id, ...(traceparent !== undefined && { traceparent }) };
    expect(toRecord(traced, 'orders').headers).toMatchObject({
      trace_id,
      traceparent: `00-${expected}-0000000000000001-01`,
    });
  });

  it("has the traceparent of the caller's headers, when the run has none", () => {
    const traceparent = `00-${TRACE}-00f067aa0ba902b7-00`;
    expect(toRecord({ ...job, headers: { traceparent } }, 'orders').headers['traceparent']).toBe(traceparent);
  });

  it('has no key when the job has none', () => {
    expect(toRecord({ ...job, key: undefined }, 'orders').key).toBeNull();
  });

  it('is not a tombstone when the payload is null', () => {
    expect(toRecord({ ...job, payload: null }, 'orders').value).toBe('null');
  });

  it('is rejected permanently when there is no payload', () => {
    const empty = { ...job, payload: undefined } as unknown as Job;
    expect(() => toRecord(empty, 'orders')).toThrow('not-sent, invalid record: the payload is empty');
  });
});

const partitionsOf = (count: number, hasLeader: (id: number) => boolean = () => true) =>
  Array.from({ length: count }, (_, partitionId) => ({
    partitionId,
    leader: hasLeader(partitionId) ? 1 : -1,
    partitionErrorCode: 0,
    replicas: [1],
    isr: [1],
  }));

describe('the partition of a key', () => {
  // The Kafka partition of a key must never change. Otherwise consumers could receive the key's newer records before
  // its older ones.
  it.each([
    ['DO-1', 7],
    ['DO-2', 10],
    ['DO-3', 4],
    ['DO-100', 8],
    ['ร้าน-7', 0],
  ])('for %s is always %i of 12, in single sends and in batches', (key, expected) => {
    const partitionMetadata = partitionsOf(12);
    const args = { topic: 'orders', partitionMetadata, message: { key, value: '' } };
    expect(createPartitioner()(args)).toBe(expected);
    expect(createRecordPartitioner('orders', partitionMetadata)(toRecord({ ...job, key }, 'orders'))).toBe(expected);
  });

  it('does not change while a partition has no leader', () => {
    const partitioner = createRecordPartitioner(
      'orders',
      partitionsOf(12, (id) => id !== 7),
    );
    expect(partitioner(toRecord(job, 'orders'))).toBe(7);
  });
});

describe('the partition of a record without a key', () => {
  const keylessRecord = (id: number) => toRecord({ ...job, key: undefined, id: `event-${id}` }, 'orders');
  const ids = Array.from({ length: 100 }, (_, id) => id);

  it('is deterministic and spread over all partitions', () => {
    const [one, again] = [
      createRecordPartitioner('orders', partitionsOf(4)),
      createRecordPartitioner('orders', partitionsOf(4)),
    ];
    expect(ids.map((id) => one(keylessRecord(id)))).toEqual(ids.map((id) => again(keylessRecord(id))));
    expect(new Set(ids.map((id) => one(keylessRecord(id)))).size).toBe(4);
  });

  it('is a partition with a leader, if any has one', () => {
    const partitioner = createRecordPartitioner(
      'orders',
      partitionsOf(4, (id) => id > 1),
    );
    expect(new Set(ids.map((id) => partitioner(keylessRecord(id))))).toEqual(new Set([2, 3]));
    const leaderless = createRecordPartitioner(
      'orders',
      partitionsOf(2, () => false),
    );
    expect([0, 1]).toContain(leaderless(keylessRecord(1)));
  });
});
