import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { findUnsentDeadJobs } from '../harness/find_undelivered_dead_jobs.js';
import { Deck, type SeededRandom } from '../harness/seeded_random.js';
import { MIN_JOBS } from '../harness/run_scenario.js';
import type { Scenario } from '../harness/scenario.types.js';
import { injectAt, type Fault } from '../failover/inject_fault.js';
import {
  AFTER_DELETE,
  allInjectionPoints,
  BEFORE_DELETE,
  planInjectionPoints,
  type InjectionPoint,
} from '../failover/plan_when_to_inject.js';
import { kill, rollback, rollingRestart, stepDown } from '../failover/election_faults.js';
import { freeze, loseMajority } from '../failover/long_outage_faults.js';
import { quiesce, resumeSchedule } from '../failover/generate_job_traffic.js';

type Plan = (random: SeededRandom, length: number) => (readonly [Fault, InjectionPoint])[];

/**
 * The production lease times, which are longer than a MongoDB election. A pod that sends no heartbeat for `worker_ms`
 * counts as dead, and gets no share of the partitions.
 */
const LEASES = {
  partition_ms: JOBS_DEFAULTS.lease.ttl_ms,
  claim_ms: JOBS_DEFAULTS.long_lane.lease_ms,
  worker_ms: 5_000,
};

function failoverScenario({ plan, ...scenario }: Omit<Scenario, 'run'> & { plan: Plan }): Scenario {
  return {
    topologies: ['three', 'arbiter', 'sharded'],
    failovers: true,
    prepare(world) {
      world.proxied = false;
      world.defaults = { long_db_timeouts: true, breakpoints: true, leases: LEASES };
    },
    async run(world, length) {
      await world.waitForCommits(MIN_JOBS); // few transactions commit during a failover
      try {
        for (const [fault, injection] of plan(world.random, length)) await injectAt(world, fault, injection);
        await quiesce(world);
      } finally {
        await resumeSchedule(world);
      }
    },
    ...scenario,
  };
}

const repeat =
  (fault: Fault, perLength: number, first: readonly InjectionPoint[] = []): Plan =>
  (random, length) =>
    planInjectionPoints(random, perLength * length, first).map((injection) => [fault, injection]);

/**
 * Plans a mix of failovers. The first two happen just before and just after a pod deletes a finished job, because a
 * duplicate delivery is most likely then. The others are step-downs, kills and rollbacks in random order, at various
 * steps of the engine's work.
 */
export const mixed =
  (perLength: number): Plan =>
  (random, length) => {
    const faults = new Deck(random, [stepDown, kill, rollback]);
    const rest = planInjectionPoints(random, perLength * length - 2, allInjectionPoints(random));
    return [
      [rollback, BEFORE_DELETE],
      [kill, AFTER_DELETE],
      ...rest.map((injection) => [faults.deal(), injection] as const),
    ];
  };

export const failovers: readonly Scenario[] = [
  failoverScenario({
    name: 'step_down',
    about: 'the primary steps down at a crash point',
    plan: repeat(stepDown, 3, [AFTER_DELETE]),
  }),
  failoverScenario({
    name: 'primary_kill',
    about: 'the primary is killed at a crash point',
    plan: repeat(kill, 3, [AFTER_DELETE, AFTER_DELETE]),
  }),
  failoverScenario({
    name: 'primary_freeze',
    about: 'the primary freezes at a crash point; both lanes must resume within 5 s of the next majority write',
    // This scenario needs a replica set with three data-bearing members. With an arbiter, majority writes are
    // impossible while the old primary is frozen. In a sharded cluster, the engine cannot choose a member, because
    // mongos does that.
    topologies: ['three'],
    plan: repeat(freeze, 1),
  }),
  failoverScenario({
    name: 'rollback',
    about: 'the writes after a crash point reach only the primary, which is then killed',
    plan: repeat(rollback, 3, [BEFORE_DELETE]),
  }),
  failoverScenario({
    name: 'rolling_db_restart',
    about: 'all members restart one by one, the primary at a crash point',
    plan: repeat(rollingRestart, 1),
  }),
  failoverScenario({
    name: 'lost_majority',
    about: 'the secondaries are down for 110 s; no job may end DEAD without being sent',
    topologies: ['arbiter', 'three'],
    plan: repeat(loseMajority, 1, [{ point: 'before_claim', target: 'long:at_most_once' }]),
    async verify(world, lines) {
      const dead = await world.jobs.find({ status: 'DEAD' }).toArray();
      const jobs = dead.map(({ payload, status }) => ({ n: (payload as { n: string }).n, status }));
      for (const n of findUnsentDeadJobs(jobs, lines)) world.addViolation('dead', `${n} is DEAD, but was never sent`);
    },
  }),
  failoverScenario({
    name: 'shard_election',
    about: 'a shard behind mongos rolls back or loses its primary at a crash point',
    topologies: ['sharded'],
    plan: mixed(2),
  }),
  failoverScenario({
    name: 'aimed_failovers',
    about: 'ten step-downs, kills and rollbacks (times --length) across crash points, lanes and delivery modes',
    plan: mixed(10),
  }),
];
