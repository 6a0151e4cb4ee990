// The measurement method of all benchmarks. A benchmark compares several variants (implementations or configurations)
// on the same servers. It runs in rounds, and each round measures every variant once: A B C, A B C, … Background load
// therefore affects all variants equally.
//
// Each round gives one ratio between two variants. The report shows the median and the range of these ratios. Do not
// compare absolute rates from separate executions of a benchmark.

/** One measurement of one variant: the main value (a rate, time or size) and optional secondary metrics. */
export interface Sample {
  value: number;
  counts?: Readonly<Record<string, number>>;
}

/** One of the implementations or configurations that a benchmark compares. */
export interface Variant {
  name: string;
  /** The unit of `Sample.value`, such as `jobs/s` or `ms`. */
  unit: string;
  /** Takes one measurement. Setup time is not included. */
  round(): Promise<Sample>;
}

export interface Rounds {
  warmups: number;
  rounds: number;
}

export interface Case {
  name: string;
  value: number;
  unit: string;
  /** The minimum and maximum over all rounds. */
  spread: readonly [number, number];
}

export interface Ratio {
  name: string;
  value: number;
  spread: readonly [number, number];
  /** The threshold that `value` must meet, such as `>= 0.7`. Empty if this ratio has no threshold. */
  must: string;
  /** Whether `value` meets the threshold in `must`. Null if this ratio has no threshold. */
  reached: boolean | null;
}

export interface BenchResult {
  bench: string;
  cases: Case[];
  ratios: Ratio[];
  notes: string[];
}

/** The results for one implementation or configuration. Each array has one entry per measurement. */
export interface Measured {
  name: string;
  unit: string;
  values: number[];
  counts: Record<string, number[]>;
}

export async function interleave(
  variants: readonly Variant[],
  { warmups, rounds }: Rounds,
  log: (line: string) => void = () => undefined,
): Promise<Measured[]> {
  const measured = variants.map(({ name, unit }): Measured => ({ name, unit, values: [], counts: {} }));
  for (let round = -warmups; round < rounds; round++) {
    for (const [index, variant] of variants.entries()) {
      const sample = await variant.round();
      log(
        `  ${round < 0 ? 'warm-up' : `round ${round + 1}`}  ${variant.name}: ${roundForDisplay(sample.value)} ${variant.unit}`,
      );
      if (round >= 0) record(measured[index]!, sample);
    }
  }
  return measured;
}

function record(measured: Measured, { value, counts = {} }: Sample): void {
  measured.values.push(value);
  for (const [name, count] of Object.entries(counts)) (measured.counts[name] ??= []).push(count);
}

export function median(values: readonly number[]): number {
  if (values.length === 0) return NaN;
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  return sorted.length % 2 === 1 ? sorted[middle]! : (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** Returns the nearest-rank percentile. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length, Math.max(1, Math.ceil((percent / 100) * sorted.length))) - 1] ?? NaN;
}

export function spreadOf(values: readonly number[]): readonly [number, number] {
  return [roundForDisplay(Math.min(...values)), roundForDisplay(Math.max(...values))];
}

/** Returns one report entry for the main value and one for each secondary metric. */
export function casesOf({ name, unit, values, counts }: Measured): Case[] {
  const secondary = Object.entries(counts).map(([count, each]) => caseOf(`${name}: ${count}`, count, each));
  return [caseOf(name, unit, values), ...secondary];
}

export function caseOf(name: string, unit: string, values: readonly number[]): Case {
  return { name, value: roundForDisplay(median(values)), unit, spread: spreadOf(values) };
}

/**
 * Computes `numerators[i] / denominators[i]` for each benchmark round. If `min` is given, the median of these ratios
 * must be at least `min`.
 */
export function ratioOf(
  name: string,
  numerators: readonly number[],
  denominators: readonly number[],
  min?: number,
): Ratio {
  const quotients = numerators.map((value, round) => value / denominators[round]!);
  return checkThreshold(name, quotients, min === undefined ? undefined : { min });
}

/** Checks that the median of `values` does not exceed `max`. */
export function boundOf(name: string, values: readonly number[], max: number): Ratio {
  return checkThreshold(name, values, { max });
}

export function checkThreshold(
  name: string,
  values: readonly number[],
  must?: { min: number } | { max: number },
): Ratio {
  const value = median(values);
  const shown = { name, value: roundForDisplay(value), spread: spreadOf(values) };
  if (!must) return { ...shown, must: '', reached: null };
  if ('min' in must) return { ...shown, must: `>= ${must.min}`, reached: value >= must.min };
  return { ...shown, must: `<= ${must.max}`, reached: value <= must.max };
}

/** Rounds to three significant digits. Values of 100 or more are rounded to an integer. */
export function roundForDisplay(value: number): number {
  if (!Number.isFinite(value)) return value;
  return Math.abs(value) >= 100 ? Math.round(value) : Number(value.toPrecision(3));
}
