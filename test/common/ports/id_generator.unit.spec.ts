import { describe, expect, it } from '@jest/globals';
import { jobIdGenerator, sortableIds } from '../../../src/common/ports/id_generator.js';

const V7 = /^[0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/;

describe('sortable ids', () => {
  it('are version 7 UUIDs that start with their timestamp', () => {
    const [id] = take(1, () => Date.UTC(2030, 0, 1));
    expect(id).toMatch(V7);
    expect(parseInt(id!.replaceAll('-', '').slice(0, 12), 16)).toBe(Date.UTC(2030, 0, 1));
  });

  it.each([
    ['the clock is frozen and the counter overflows', () => 1_800_000_000_000],
    ['the clock goes back', backwards(1_800_000_000_000)],
  ])('sort in creation order while %s', (_, wall) => {
    const ids = take(10_000, wall);
    expect(ids.every((id) => V7.test(id))).toBe(true);
    expect(new Set(ids).size).toBe(ids.length);
    expect(ids.toSorted()).toEqual(ids);
  });

  it('are unique across two processes in the same millisecond', () => {
    const frozenClock = (): number => 1_800_000_000_000;
    expect(new Set([...take(1_000, frozenClock), ...take(1_000, frozenClock)]).size).toBe(2_000);
  });
});

describe('job ids', () => {
  const at = (ms: number): Date => new Date(1_800_000_000_000 + ms);

  it('sort by millisecond across two pods', () => {
    const pods = [jobIdGenerator(), jobIdGenerator()] as const;
    const ids = Array.from({ length: 2_000 }, (_, ms) => pods[(ms >> 1) & 1]!(at(ms)).toHexString());
    expect(ids.toSorted()).toEqual(ids);
  });

  it('contain a standard ObjectId timestamp', () => {
    expect(jobIdGenerator()(at(1_999)).getTimestamp()).toEqual(at(1_000));
  });

  it.each([
    ['is frozen', () => at(999)],
    ['goes back', (count: number) => at(-count)],
  ])('sort in creation order while the clock %s, even if the counter wraps around', (_, now) => {
    const next = jobIdGenerator(2 ** 24 - 10);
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
