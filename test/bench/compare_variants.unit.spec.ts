/** Tests the benchmark statistics: medians, percentiles, ratios and thresholds. */
import { describe, expect, it } from '@jest/globals';
import {
  boundOf,
  caseOf,
  casesOf,
  interleave,
  checkThreshold,
  median,
  percentile,
  ratioOf,
  roundForDisplay,
  type Variant,
} from '../../scripts/bench/compare_variants.js';

const variant = (name: string, calls: string[], values: number[]): Variant => ({
  name,
  unit: 'jobs/s',
  round: () => {
    calls.push(name);
    return Promise.resolve({ value: values.shift()!, counts: { commands: calls.length } });
  },
});

describe('interleave', () => {
  it('alternates the variants and discards warm-up rounds', async () => {
    const calls: string[] = [];
    const [a, b] = await interleave([variant('a', calls, [999, 1, 2]), variant('b', calls, [999, 10, 20])], {
      warmups: 1,
      rounds: 2,
    });
    expect(calls).toEqual(['a', 'b', 'a', 'b', 'a', 'b']);
    expect(a!.values).toEqual([1, 2]);
    expect(b!.values).toEqual([10, 20]);
    expect(a!.counts).toEqual({ commands: [3, 5] });
  });

  it('rejects if a variant fails', async () => {
    const broken: Variant = { name: 'x', unit: 'ms', round: () => Promise.reject(new Error('lost jobs')) };
    await expect(interleave([broken], { warmups: 0, rounds: 1 })).rejects.toThrow('lost jobs');
  });
});

describe('median and percentile', () => {
  it.each([
    [[3, 1, 2], 2],
    [[4, 1, 3, 2], 2.5],
    [[7], 7],
  ])('the median of %j is %d', (values, middle) => expect(median(values)).toBe(middle));

  it('the median of no values is NaN', () => expect(median([])).toBeNaN());

  it.each([
    [50, 50],
    [99, 99],
    [100, 100],
    [0, 1],
  ])('percentile %d of 1 to 100 is %d', (percent, value) => {
    const values = Array.from({ length: 100 }, (_, i) => 100 - i);
    expect(percentile(values, percent)).toBe(value);
  });
});

describe('ratioOf', () => {
  it('divides per round, so that a temporary slowdown cancels out', () => {
    const ratio = ratioOf('a / b', [100, 10, 50], [50, 5, 25], 2);
    expect(ratio).toEqual({ name: 'a / b', value: 2, spread: [2, 2], must: '>= 2', reached: true });
  });

  it('fails below the threshold', () => {
    expect(ratioOf('a / b', [1], [2], 0.7)).toMatchObject({ value: 0.5, reached: false });
  });

  it('neither passes nor fails without a threshold', () => {
    expect(ratioOf('a / b', [1], [2])).toMatchObject({ must: '', reached: null });
  });

  it('checks the threshold before rounding', () => {
    expect(checkThreshold('x', [0.69996], { min: 0.7 })).toMatchObject({ value: 0.7, reached: false });
  });

  it('fails if there are no samples', () => {
    expect(ratioOf('a / b', [], [], 0.7).reached).toBe(false);
    expect(boundOf('x', [], 1).reached).toBe(false);
  });
});

describe('boundOf', () => {
  it('passes at the limit and fails above it', () => {
    expect(boundOf('commands', [0.05], 0.05)).toMatchObject({ must: '<= 0.05', reached: true });
    expect(boundOf('commands', [0.051], 0.05)).toMatchObject({ reached: false });
  });
});

describe('report entries', () => {
  it('include the median and range of each metric', () => {
    const cases = casesOf({ name: 'Sidelane', unit: 'jobs/s', values: [1, 3, 2], counts: { 'commands/job': [0.1] } });
    expect(cases).toEqual([
      { name: 'Sidelane', value: 2, unit: 'jobs/s', spread: [1, 3] },
      { name: 'Sidelane: commands/job', value: 0.1, unit: 'commands/job', spread: [0.1, 0.1] },
    ]);
  });

  it('are rounded to three significant digits or to an integer', () => {
    expect(caseOf('a', 'ms', [1234.56]).value).toBe(1235);
    expect([
      roundForDisplay(0.033456),
      roundForDisplay(12.3456),
      roundForDisplay(-150.4),
      roundForDisplay(Infinity),
    ]).toEqual([0.0335, 12.3, -150, Infinity]);
  });
});
