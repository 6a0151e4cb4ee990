import type { Scenario } from '../harness/scenario.types.js';

const MINUTE = 60_000;

/** The engine must not depend on the wall clocks of its pods. */
export const clocks: Scenario = {
  name: 'clocks',
  about:
    'the clocks of two of three pods are five minutes ahead and behind, then clocks jump to offsets of up to an hour',
  pods: 1,
  healthyPods: true,
  async run(world, length) {
    const offsets = world.random.shuffle([5 * MINUTE, -5 * MINUTE]);
    await Promise.all(offsets.map((clock_offset_ms) => world.boot(1, { clock_offset_ms })));
    for (const offset of offsets) world.fault(`a pod whose clock is off by ${offset / MINUTE} minutes`);
    for (let round = 0; round < 6 * length; round++) {
      const before = await world.wait(300, 1_200);
      const index = world.random.int(0, 2);
      const minutes = world.random.pick([-60, -5, -1, 0, 1, 5, 60]);
      world.alive[index]?.send({ do: 'clock', offset_ms: minutes * MINUTE });
      world.fault(`after ${before} ms the clock offset of pod ${index} jumps to ${minutes} minutes`);
    }
    await world.wait(500);
  },
};
