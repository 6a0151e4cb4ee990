// The interface that every benchmark implements, and the context that it receives.
import type { Measured, BenchResult, Rounds } from './compare_variants.js';

export interface Servers {
  mongoUri: string;
  kafkaBrokers: string;
  redisUrl: string;
}

export interface BenchContext extends Servers {
  /** Use small sizes and few rounds. A quick run is a smoke test; its numbers are not meaningful. */
  quick: boolean;
  /** Multiplier for the number of jobs. */
  scale: number;
  rounds: Rounds;
  /** Prints a progress message. */
  log(line: string): void;
  /** Returns the number of jobs to use: `full * scale`, or `quick` in a quick run. */
  size(full: number, quick: number): number;
}

export interface Bench {
  name: string;
  description: string;
  run(context: BenchContext): Promise<Omit<BenchResult, 'bench'>>;
}

export type { Measured };
