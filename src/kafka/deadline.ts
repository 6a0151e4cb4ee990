/** A deadline for the Kafka client, which may wait for a silent broker for ever. */
import { machineTimers } from '../common/ports/clock.js';
import { LATE, unlessLate } from '../common/async/timeout.js';
import { KafkaDeadlineExceeded } from './kafka.errors.js';

/** Throws `KafkaDeadlineExceeded` when the work has not settled within `ms`; what it does later is ignored. */
export async function withDeadline<T>(what: string, ms: number, work: Promise<T>): Promise<T> {
  const answer = await unlessLate(machineTimers, ms, work);
  if (answer === LATE) throw new KafkaDeadlineExceeded(what, ms);
  return answer;
}
