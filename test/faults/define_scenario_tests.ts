/**
 * Defines a Jest test for each single-server scenario and for two cluster scenarios. Each test runs its scenario once,
 * with only a few faults. For longer runs, use `npm run faults` (docs/faults.md).
 */
import { expect, it } from '@jest/globals';
import { runRound } from './harness/run_scenario.js';
import type { Scenario } from './harness/scenario.types.js';
import { topologiesOf } from './harness/mongo_topologies.js';
import { SCENARIOS } from './scenarios/index.js';

type Group = 'quick' | 'redis' | 'cluster' | 'rest';

const SEED = process.env['FAULTS_SEED'] ?? '1';
const GROUPS: Record<string, Group> = {
  crash_points_run: 'quick',
  frozen_pod: 'quick',
  redis_trouble: 'redis',
  primary_kill: 'cluster',
  shard_election: 'cluster',
};

const groupOf = (scenario: Scenario): Group | undefined =>
  GROUPS[scenario.name] ?? (topologiesOf(scenario)[0] === 'single' ? 'rest' : undefined);

export function testScenarios(group: Group): void {
  it.each(SCENARIOS.filter((scenario) => groupOf(scenario) === group))(
    'the guarantees hold through $name: $about',
    async (scenario) => {
      const { violations } = await runRound(scenario, SEED);
      expect(violations).toEqual([]);
    },
    400_000,
  );
}
