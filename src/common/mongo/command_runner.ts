/**
 * Waits for the reply to one command, until the timeout or until the primary is replaced. The driver can leave a
 * command pending forever (docs/decisions/0016). The calling loop would then hang while the pod keeps renewing its
 * lease.
 *
 * An abandoned command may still be executed, like a command whose reply was lost. So every write that can arrive late
 * is fenced: its filter checks the state that the writer expects.
 */
import mongoose, { type ClientSession } from 'mongoose';
import { markDatabaseFailure } from '../error_origin.js';
import { NoAnswerError } from '../errors.js';
import { replyTimers } from '../ports/clock.js';
import type { PrimaryWatch } from './primary_watch.js';
import { labelTransient } from './write_errors.js';

export interface Command {
  /** The name used in error messages, such as `jobs.updateOne`. */
  readonly name: string;
  /**
   * Aborted when the command is abandoned. Otherwise an unsent command could go out after its transaction was aborted, as a
   * write outside of it, and each lost command would keep its connection until the pool is empty.
   */
  readonly abort?: AbortController;
  /** The caller's session, if the caller passed one. */
  readonly session?: ClientSession | undefined;
  /** Only the driver can retry this command safely, so it is not abandoned when the primary is replaced. */
  readonly leaveToDriver?: boolean;
}

export class CommandRunner {
  constructor(
    private readonly timeout_ms: number,
    private readonly primary: PrimaryWatch,
  ) {}

  /** Settles like `reply`, or throws `NoAnswerError` after the timeout. Every error is marked as a database failure. */
  wait<T>(command: Command, reply: Promise<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const cleanUp = (): void => {
        timer.cancel();
        this.primary.onReplaced.delete(onReplaced);
      };
      const fail = (error: Error): void => {
        cleanUp();
        reject(markDatabaseFailure(error));
      };
      const abandon = (error: Error): void => {
        fail(error);
        command.abort?.abort(error);
      };
      const onReplaced = (): void => abandon(primaryReplacedError(command));
      // Use a real timer, so that a test that advances the engine's clock does not time out commands.
      const timer = replyTimers.after(this.timeout_ms, () => abandon(new NoAnswerError(command.name, this.timeout_ms)));
      if (!command.leaveToDriver) this.primary.onReplaced.add(onReplaced);
      reply.then((value) => {
        cleanUp();
        resolve(value);
      }, fail);
    });
  }
}

/** A transaction cannot survive a failover. The transient label makes the driver retry it on the new primary. */
function primaryReplacedError({ name, session }: Command): Error {
  const error = new mongoose.mongo.MongoNetworkError(`${name}: the primary did not reply, and a new one was elected`);
  if (session?.inTransaction()) labelTransient(error);
  return error;
}
