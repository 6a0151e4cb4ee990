import { describe, expect, it } from '@jest/globals';
import { rowIds, sortableIds } from '../../../src/common/ports/ids.js';

const V7 = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

describe('sortable ids', () => {
  it('are UUIDs of version 7 that begin with their time', () => {
    const [id] = take(1, () => Date.UTC(2030, 0, 1));
    expect(id).toMatch(V7);
    expect(parseInt(id!.replaceAll('-', '').slice(0, 12), 16)).toBe(Date.UTC(2030, 0, 1));
  });

  it.each([
    ['the clock stands still, beyond what one millisecond counts', () => 1_800_000_000_000],
    ['the clock goes back', backwards(1_800_000_000_000)],
  ])('keep the order they were made in while %s', (_, wall) => {
    const ids = take(10_000, wall);
    expect(ids.every((id) => V7.test(id))).toBe(true);
    expect(new Set(ids).size).toBe(ids.length);
    expect(ids.toSorted()).toEqual(ids);
  });

  it('of two processes at one moment differ', () => {
    const still = (): number => 1_800_000_000_000;
    expect(new Set([...take(1_000, still), ...take(1_000, still)]).size).toBe(2_000);
  });
});

describe('ids of rows', () => {
  const at = (ms: number): Date => new Date(1_800_000_000_000 + ms);

  it('of two pods sort by their milliseconds', () => {
    const pods = [rowIds(), rowIds()] as const;
    const ids = Array.from({ length: 2_000 }, (_, ms) => pods[(ms >> 1) & 1]!(at(ms)).toHexString());
    expect(ids.toSorted()).toEqual(ids);
  });

  it('hold their second, as those of the driver do', () => {
    expect(rowIds()(at(1_999)).getTimestamp()).toEqual(at(1_000));
  });

  it.each([
    ['stands still', () => at(999)],
    ['goes back', (count: number) => at(-count)],
  ])('keep the order they were made in while the clock %s, also where their counter begins anew', (_, now) => {
    const next = rowIds(2 ** 24 - 10);
    const ids = Array.from({ length: 100 }, (_, count) => next(now(count)).toHexString());
    expect(new Set(ids).size).toBe(ids.length);
    expect(ids.toSorted()).toEqual(ids);
  });
});

function take(count: number, wall: () => number): string[] {
  const next = sortableIds(wall);
  return Array.from({ length: count }, () => next());
}

function backwards(from: number): () => number {
  let now = from;
  return () => now--;
}
