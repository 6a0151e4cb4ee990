import type { Violation } from './check_all_invariants.js';
import type { Kind } from './check_all_job_kinds_ran.js';
import type { LogLine } from './event_log.js';
import type { Topology } from './mongo_topologies.js';
import type { World } from './scenario_environment.js';

export interface Scenario {
  readonly name: string;
  /** A one-line description, shown in the usage text and the test title. */
  readonly about: string;
  /** The number of pods at the start and at the end of the scenario. Default 2. */
  readonly pods?: number;
  /**
   * True if the scenario injects no process faults and cuts no database connections. Stricter invariants then apply: no
   * duplicate runs, expired claims or unexpected DEAD jobs.
   */
  readonly healthyPods?: boolean;
  /** The kinds of jobs that must run. Default: both lanes in both delivery modes. */
  readonly kinds?: readonly Kind[];
  /** Runs the scenario on a dedicated MongoDB server (`world.server`), which it may kill. */
  readonly ownServer?: boolean;
  /**
   * The supported MongoDB topologies. The first is used unless `--topology` is given. Default: all, starting with
   * `single`.
   */
  readonly topologies?: readonly Topology[];
  /** Prepares the cluster for failovers: adds latency between the members, and gives every shard three members. */
  readonly failovers?: boolean;
  /** Called before the first pod starts. */
  prepare?(world: World): Promise<void> | void;
  /** Injects the faults. `length` multiplies the number of faults, and is 1 for the shortest run. */
  run(world: World, length: number): Promise<void>;
  /** Runs the scenario's own checks after all pods have stopped. */
  verify?(world: World, lines: readonly LogLine[]): Promise<void> | void;
  /** Releases the scenario's resources. Called even if the scenario failed. */
  release?(world: World): Promise<void>;
}

/** The results of one run of a scenario, as printed by `--json`. */
export interface RoundReport {
  scenario: string;
  seed: string;
  length: number;
  topology: Topology;
  /** Hash of the source code of the engine and the test harness. */
  code: string;
  /** The number of jobs whose transaction committed. */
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
  /** How many times a job succeeded again after an earlier success. At-least-once delivery allows this. */
  repeated: number;
  /** How long the queue took to drain after the faults were removed. */
  drained_ms: number;
  longest_stall_ms: number;
  /** How many times the database was sampled. */
  looks: number;
  seconds: number;
  violations: Violation[];
}
