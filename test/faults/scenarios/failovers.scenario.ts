import { JOBS_DEFAULTS } from '../../../src/jobs/jobs.options.js';
import { deadUnsent } from '../harness/dead_unsent.js';
import { Deck, type SeededRandom } from '../harness/random.js';
import { LEAST_ROWS } from '../harness/run_round.js';
import type { Scenario } from '../harness/scenario.types.js';
import { injectAt, type Fault } from '../failover/aimed_fault.js';
import { AFTER_DELETE, allAims, BEFORE_DELETE, planAims, type Aim } from '../failover/aims.js';
import { kill, rollback, rollingRestart, stepDown } from '../failover/elections.js';
import { freeze, loseMajority } from '../failover/outages.js';
import { quiesce, resumeSchedule } from '../failover/traffic.js';

type Plan = (random: SeededRandom, length: number) => (readonly [Fault, Aim])[];

/** Production leases, which outlast an election. An extra pod that has died stops counting after `worker_ms`. */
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
      world.defaults = { patient: true, breakpoints: true, leases: LEASES };
    },
    async run(world, length) {
      await world.business(LEAST_ROWS); // few transactions commit during a failover
      try {
        for (const [fault, aim] of plan(world.random, length)) await injectAt(world, fault, aim);
        await quiesce(world);
      } finally {
        await resumeSchedule(world);
      }
    },
    ...scenario,
  };
}

const repeat =
  (fault: Fault, perLength: number, first: readonly Aim[] = []): Plan =>
  (random, length) =>
    planAims(random, perLength * length, first).map((aim) => [fault, aim]);

/** Starts with the two failovers that are most likely to repeat a job, and continues through all aims. */
export const mixed =
  (perLength: number): Plan =>
  (random, length) => {
    const faults = new Deck(random, [stepDown, kill, rollback]);
    const rest = planAims(random, perLength * length - 2, allAims(random));
    return [[rollback, BEFORE_DELETE], [kill, AFTER_DELETE], ...rest.map((aim) => [faults.deal(), aim] as const)];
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
    // An arbiter leaves no write majority, and behind mongos the engine does not choose the member.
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
    async judge(world, lines) {
      const dead = await world.jobs.find({ status: 'DEAD' }).toArray();
      const jobs = dead.map(({ payload, status }) => ({ n: (payload as { n: string }).n, status }));
      for (const n of deadUnsent(jobs, lines)) world.violated('dead', `${n} is DEAD, but was never sent`);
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
    about: 'ten step-downs, kills and rollbacks per length, over all crash points, lanes and delivery modes',
    plan: mixed(10),
  }),
];
