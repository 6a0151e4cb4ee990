/**
 * Keeps processing lossy jobs when Redis is out of memory. In that state Redis rejects every command that may allocate
 * memory, including Bull's command to fetch a job. But Redis allows such commands in a Lua script that has already made
 * a write. So the fallback script first deletes a nonexistent Redis key, and then fetches the job. After that, Bull's
 * own scripts remove the finished job and fetch the next job.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Job, Queue } from 'bull';
import { errorText } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JobsEvents } from '../jobs.events.js';

const FETCH_JOB_SCRIPT = `redis.call('DEL', KEYS[3]) return redis.call('RPOPLPUSH', KEYS[1], KEYS[2])`;

/** Redis counts as recovered after this long without an out-of-memory error. */
export const OOM_RECOVERY_MS = 60_000;

/** `moveToActive` exists in Bull but is missing from its type declarations. */
type BullQueue = Queue<unknown> & { moveToActive(id: string): Promise<Job<unknown> | undefined> };

export const isOutOfMemory = (error: unknown): boolean => /^OOM\b|\bOOM command/.test(errorText(error));

@Injectable()
export class RedisOomHandler {
  /** Monotonic time of the last out-of-memory error. Undefined while Redis has free memory. */
  private lastOomAt: number | undefined;

  constructor(
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Records whether a Redis command failed for lack of memory. One successful command does not prove that Redis has
   * recovered: at the memory limit, each finished job frees just enough memory for one new job.
   */
  recordResult(outOfMemory: boolean): void {
    if (!outOfMemory && this.lastOomAt === undefined) return;
    const now = this.clock.monotonic();
    if (outOfMemory) {
      if (this.lastOomAt === undefined) this.events.emit({ type: 'redis_full', state: 'began' });
      this.lastOomAt = now;
    } else if (now - this.lastOomAt! >= OOM_RECOVERY_MS) {
      this.lastOomAt = undefined;
      this.events.emit({ type: 'redis_full', state: 'ended' });
    }
  }

  installFetchFallback(queue: Queue<unknown>): void {
    const next = queue.getNextJob.bind(queue);
    queue.getNextJob = async () => {
      try {
        const job = await next();
        this.recordResult(false);
        return job;
      } catch (error) {
        if (!isOutOfMemory(error)) throw error;
        this.recordResult(true);
        const keys = ['wait', 'active', 'no such key'].map((name) => queue.toKey(name));
        const id: unknown = await queue.client.eval(FETCH_JOB_SCRIPT, keys.length, ...keys);
        if (typeof id !== 'string') throw error; // The queue is empty. Bull polls again in a few seconds.
        return (queue as BullQueue).moveToActive(id);
      }
    };
  }
}
