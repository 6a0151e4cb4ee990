import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import {
  decodeWake,
  encodeWake,
  MAX_CELLS,
  PendingCells,
  wakeChannel,
} from '../../../src/jobs/wake_up/wake_up_message.js';

const cell = fc.record({
  lane: fc.constantFrom('fast' as const, 'long' as const),
  target: fc.string({ minLength: 1, maxLength: 20 }).filter((name) => !/\s/.test(name)),
  partition: fc.nat({ max: 4095 }),
});
const toSortedJson = (cells: readonly object[]): string[] =>
  cells.map((each) => JSON.stringify(each, ['lane', 'target', 'partition'])).sort();

describe('a wake-up message', () => {
  it('round-trips any list of cells', () => {
    fc.assert(
      fc.property(fc.array(cell, { maxLength: MAX_CELLS }), (cells) => {
        const decoded = decodeWake(encodeWake({ from: 'a:1:b', cells }))!;
        expect(decoded.from).toBe('a:1:b');
        expect(toSortedJson(decoded.cells as object[])).toEqual(toSortedJson(cells));
      }),
    );
  });

  it('is one short line for a single job', () => {
    const cells = [{ lane: 'fast' as const, target: 'orders:announce', partition: 17 }];
    expect(encodeWake({ from: 'p', cells })).toBe('{"from":"p","cells":[["fast","orders:announce",17]]}');
    expect(wakeChannel('shop')).toBe('sidelane:shop:wake');
  });

  it.each([
    '',
    'null',
    '5',
    '[]',
    '{',
    '{}',
    '{"from":1,"cells":"all"}',
    '{"from":"a"}',
    '{"from":"a","cells":"some"}',
    '{"from":"a","cells":[5]}',
    '{"from":"a","cells":[["slow","t",1]]}',
    '{"from":"a","cells":[["fast",{"$gt":1},1]]}',
    '{"from":"a","cells":[["fast","t","1"]]}',
    '{"from":"a","cells":[["fast","t",1.5]]}',
    JSON.stringify({ from: 'a', cells: [['fast', 't', ...Array(MAX_CELLS + 1).keys()]] }),
    JSON.stringify({ from: 'a'.repeat(70_000), cells: 'all' }),
  ])('decodes to undefined if it is invalid (%.60s)', (text) => expect(decodeWake(text)).toBeUndefined());

  it('never throws when decoding arbitrary input', () => {
    fc.assert(fc.property(fc.oneof(fc.string(), fc.json()), (text) => void decodeWake(text)));
  });
});

describe('PendingCells', () => {
  const makeCells = (count: number): { lane: 'fast'; target: string; partition: number }[] =>
    Array.from({ length: count }, (_, partition) => ({ lane: 'fast', target: 't', partition }));

  it('returns each cell once and is empty afterwards', () => {
    const pending = new PendingCells();
    pending.add(makeCells(3));
    pending.add(makeCells(2));
    expect(pending.take()).toHaveLength(3);
    expect(pending.empty).toBe(true);
    expect(pending.take()).toEqual([]);
  });

  it('returns "all" above the limit, and individual cells again afterwards', () => {
    const pending = new PendingCells();
    pending.add(makeCells(MAX_CELLS));
    expect(pending.take()).toHaveLength(MAX_CELLS);
    pending.add(makeCells(MAX_CELLS + 1));
    pending.add(makeCells(1));
    expect(pending.empty).toBe(false);
    expect(pending.take()).toBe('all');
    pending.add(makeCells(1));
    expect(pending.take()).toHaveLength(1);
  });
});
