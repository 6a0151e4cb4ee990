/** A short round of each fault scenario. More seeds and longer rounds: `npm run faults` (docs/faults.md). */
import { expect, it } from '@jest/globals';
import { runRound } from './bench/run_round.js';
import { SCENARIOS } from './scenarios/index.js';

type Group = 'quick' | 'redis' | 'rest';

const SEED = process.env['FAULTS_SEED'] ?? '1';
const GROUPS: Record<string, Group> = { crash_points_run: 'quick', frozen_pod: 'quick', redis_trouble: 'redis' };

export function testScenarios(group: Group): void {
  it.each(SCENARIOS.filter(({ name }) => (GROUPS[name] ?? 'rest') === group))(
    'the guarantees hold through $name: $about',
    async (scenario) => {
      const { violations } = await runRound(scenario, SEED);
      expect(violations).toEqual([]);
    },
    400_000,
  );
}
