/** Returns a clock that follows the system time, so all local processes agree on it. For tests with real servers. */
import { DatabaseClock } from '../../src/common/ports/clock.js';

export async function realClock(): Promise<DatabaseClock> {
  const clock = new DatabaseClock(() => Promise.resolve(new Date()));
  await clock.sync();
  return clock;
}
