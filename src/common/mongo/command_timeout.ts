/**
 * Waits for the reply to one database command, and gives up after a timeout or when a new primary is elected. The
 * driver can leave a command pending forever (docs/decisions/database-failures.md). Without a timeout, the caller would
 * hang while the pod keeps renewing its lease, so no other pod would take over the work.
 *
 * The server may still execute a command after the runner has given up. So every write that can arrive late has a
 * filter that checks the expected state of the document.
 */
import mongoose, { type ClientSession } from 'mongoose';
import { markDatabaseFailure } from '../mark_database_errors.js';
import { NoAnswerError } from '../errors.js';
import { replyTimers } from '../ports/clock.js';
import type { PrimaryWatch } from './primary_change_detector.js';
import { labelTransient } from './driver_errors.js';

export interface Command {
  /** The name used in error messages, such as `jobs.updateOne`. */
  readonly name: string;
  /**
   * Cancels the command in the driver when we stop waiting for its reply. This prevents two problems:
   * - An unsent command could be sent after its transaction was aborted, and would then write outside the transaction.
   * - Each unanswered command would keep its connection, until the pool has none left.
   */
  readonly abort?: AbortController;
  /** The caller's session, if the caller passed one. */
  readonly session?: ClientSession | undefined;
  /**
   * If true, the runner keeps waiting for the reply when a new primary is elected. Set it for a command that is not
   * idempotent, such as an insert. Only the driver can retry such a command safely.
   */
  readonly leaveToDriver?: boolean;
}

export class CommandRunner {
  constructor(
    private readonly timeout_ms: number,
    private readonly primary: PrimaryWatch,
  ) {}

  /**
   * Waits for `reply`, and throws `NoAnswerError` if it does not arrive in time. Every error is recorded with
   * `markDatabaseFailure`, so that it does not count as a failure of a job's handler.
   */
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

/**
 * Creates the error for a command that was pending during a failover. If the command is part of a transaction, the
 * error gets the `TransientTransactionError` label, because a transaction cannot survive a failover. This label makes
 * the driver retry the transaction on the new primary.
 */
function primaryReplacedError({ name, session }: Command): Error {
  const error = new mongoose.mongo.MongoNetworkError(`${name}: the primary did not reply, and a new one was elected`);
  if (session?.inTransaction()) labelTransient(error);
  return error;
}
