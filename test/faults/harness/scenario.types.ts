import type { Violation } from './invariants.js';
import type { Kind } from './kinds.js';
import type { LedgerLine } from './ledger.js';
import type { Topology } from './topology.js';
import type { World } from './world.js';

export interface Scenario {
  readonly name: string;
  /** What it does to the engine, in a line. */
  readonly about: string;
  /** Pods that run at the beginning, and at the end. Default 2. */
  readonly pods?: number;
  /** Harms no process and no connection to the database: so no row may run twice, be reclaimed or go DEAD. */
  readonly calm?: boolean;
  /** The kinds of rows that it must run. Default: both lanes, in both delivery modes. */
  readonly kinds?: readonly Kind[];
  /** Runs on a server of its own, which it may kill: `world.server`. */
  readonly ownServer?: boolean;
  /** The topologies that it supports, its default first. Default: all, `single` first. */
  readonly topologies?: readonly Topology[];
  /** Its cluster has a delay between the members, and every shard has three members. */
  readonly failovers?: boolean;
  /** Called before the first pod starts. */
  prepare?(world: World): Promise<void> | void;
  /** Does the harm; then the bench heals, drains and judges. `length`: 1 for a short round, more for longer ones. */
  run(world: World, length: number): Promise<void>;
  /** Called after every pod has stopped; judges what only the scenario can see. */
  judge?(world: World, lines: readonly LedgerLine[]): Promise<void> | void;
  /** Ends what the scenario holds, whatever happened. */
  release?(world: World): Promise<void>;
}

/** The figures of one round. */
export interface RoundReport {
  scenario: string;
  seed: string;
  length: number;
  topology: Topology;
  /** Hash of the sources that were run: those of the engine and of the bench. */
  code: string;
  /** Rows whose transaction committed. */
  rows: number;
  runs: number;
  faults: number;
  schedule: string[];
  lost: number;
  doubled: number;
  out_of_order: number;
  dead: number;
  /** DEAD jobs that never reached their target. */
  dead_unsent: number;
  /** Rows that succeeded more than once, as at-least-once rows may. */
  repeated: number;
  /** After the healing: how long it took to drain, and the longest time without any progress, in ms. */
  drained_ms: number;
  longest_stall_ms: number;
  /** Looks of the sampler. */
  looks: number;
  seconds: number;
  violations: Violation[];
}
