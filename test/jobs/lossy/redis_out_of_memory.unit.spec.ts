import { expect, it } from '@jest/globals';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import { RedisOomHandler, OOM_RECOVERY_MS } from '../../../src/jobs/lossy/redis_out_of_memory.js';
import { FakeClock } from '../../support/fake_clock.js';

it('reports once that Redis is at its memory limit, and reports recovery after a minute without errors', () => {
  const clock = new FakeClock();
  const events = new JobsEvents();
  const states: string[] = [];
  events.on((event) => void (event.type === 'redis_full' && states.push(event.state)));
  const redis = new RedisOomHandler(clock, events);
  redis.recordResult(false);
  for (let job = 0; job < 100; job++) {
    redis.recordResult(true);
    redis.recordResult(false);
    clock.advance(1_000);
  }
  expect(states).toEqual(['began']);
  clock.advance(OOM_RECOVERY_MS);
  redis.recordResult(false);
  redis.recordResult(false);
  redis.recordResult(true);
  expect(states).toEqual(['began', 'ended', 'began']);
});
