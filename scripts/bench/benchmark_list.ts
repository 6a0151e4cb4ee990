// All benchmarks, in the order in which `npm run bench -- all` runs them.
import type { Bench } from './bench.types.js';
import { admin } from './benches/admin.bench.js';
import { agenda } from './benches/agenda.bench.js';
import { backlog } from './benches/backlog.bench.js';
import { bullmq } from './benches/bullmq.bench.js';
import { enqueue } from './benches/enqueue.bench.js';
import { fastLane, fastLaneNetwork } from './benches/fast_lane.bench.js';
import { fastLaneOnce } from './benches/at_most_once.bench.js';
import { idle } from './benches/idle.bench.js';
import { indexes } from './benches/indexes.bench.js';
import { latency } from './benches/latency.bench.js';
import { longLane } from './benches/long_lane.bench.js';
import { memory } from './benches/memory.bench.js';

const ALL: readonly Bench[] = [
  fastLane,
  fastLaneNetwork,
  fastLaneOnce,
  enqueue,
  indexes,
  agenda,
  bullmq,
  longLane,
  backlog,
  admin,
  idle,
  latency,
  memory,
];

export const BENCHES: ReadonlyMap<string, Bench> = new Map(ALL.map((bench) => [bench.name, bench]));
