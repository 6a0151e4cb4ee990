// All benchmarks, in the order in which `npm run bench -- all` runs them.
import type { Bench } from './bench.types.js';
import { admin } from './benches/admin_response_time.bench.js';
import { agenda } from './benches/agenda.bench.js';
import { backlog } from './benches/backlog_polling_cost.bench.js';
import { bullmq } from './benches/bullmq.bench.js';
import { enqueue } from './benches/enqueue.bench.js';
import { fastLane, fastLaneNetwork } from './benches/fast_lane.bench.js';
import { fastLaneOnce } from './benches/at_most_once.bench.js';
import { idle } from './benches/idle_database_load.bench.js';
import { indexes } from './benches/index_write_cost.bench.js';
import { latency } from './benches/job_start_latency.bench.js';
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
