/**
 * Waits for the reply to one command, until the timeout or until the primary is replaced. The driver can lose a command for
 * good (docs/decisions/0016), and the loop that waits for it would hang while its lease is still renewed.
 *
 * An abandoned command may still be executed, like one whose reply was lost. So every write that can arrive late is fenced.
 */
import mongoose, { type ClientSession } from 'mongoose';
import { markDatabaseFailure } from '../error_origin.js';
import { NoAnswerError } from '../errors.js';
import { answerTimers } from '../ports/clock.js';
import type { PrimaryWatch } from './primary_watch.js';
import { labelTransient } from './write_errors.js';

export interface Command {
  /** For error messages, such as `jobs.updateOne`. */
  readonly name: string;
  /**
   * Aborted when the command is abandoned. Otherwise an unsent command could go out after its transaction was aborted, as a
   * write outside of it, and each lost command would keep its connection until the pool is empty.
   */
  readonly abort?: AbortController;
  /** The caller's session. */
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
      const onReplaced = (): void => abandon(primaryReplaced(command));
      // Not the engine's clock: a test that advances that clock must not end any command.
      const timer = answerTimers.after(this.timeout_ms, () =>
        abandon(new NoAnswerError(command.name, this.timeout_ms)),
      );
      if (!command.leaveToDriver) this.primary.onReplaced.add(onReplaced);
      reply.then((value) => {
        cleanUp();
        resolve(value);
      }, fail);
    });
  }
}

/** A transaction ends with its primary. The label makes the driver run it again on the new one. */
function primaryReplaced({ name, session }: Command): Error {
  const error = new mongoose.mongo.MongoNetworkError(`${name}: the primary did not reply, and a new one was elected`);
  if (session?.inTransaction()) labelTransient(error);
  return error;
}
