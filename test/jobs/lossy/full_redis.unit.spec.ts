import { expect, it } from '@jest/globals';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import { FullRedis, QUIET_MS } from '../../../src/jobs/lossy/full_redis.js';
import { FakeClock } from '../../support/fake_clock.js';

it('reports once that Redis is at its memory limit, and reports recovery after a minute without errors', () => {
  const clock = new FakeClock();
  const events = new JobsEvents();
  const states: string[] = [];
  events.on((event) => void (event.type === 'redis_full' && states.push(event.state)));
  const redis = new FullRedis(clock, events);
  redis.seen(false);
  for (let job = 0; job < 100; job++) {
    redis.seen(true);
    redis.seen(false);
    clock.advance(1_000);
  }
  expect(states).toEqual(['began']);
  clock.advance(QUIET_MS);
  redis.seen(false);
  redis.seen(false);
  redis.seen(true);
  expect(states).toEqual(['began', 'ended', 'began']);
});
