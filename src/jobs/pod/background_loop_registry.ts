/**
 * Registry of this pod's background loops. Loops created here emit their errors as events. The health check monitors
 * the loops, because jobs would wait forever if a loop stalled unnoticed. The code that creates a loop also starts and
 * stops it.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { RunLoop, type LoopStep } from '../../common/async/run_loop.js';
import { JobsEvents } from '../jobs.events.js';

@Injectable()
export class EngineLoops {
  private readonly loops = new Map<string, RunLoop>();

  constructor(
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** Creates and registers a loop. `errorDelayMs` is the delay after a failed step. */
  open(name: string, errorDelayMs: number, step: LoopStep): RunLoop {
    const onError = (loop: string, error: unknown): void => this.events.emit({ type: 'loop_failed', loop, error });
    const loop = new RunLoop({ name, clock: this.clock, step, errorDelayMs, onError });
    this.add(loop);
    return loop;
  }

  add(loop: RunLoop): void {
    this.loops.set(loop.name, loop);
  }

  all(): RunLoop[] {
    return [...this.loops.values()];
  }
}
