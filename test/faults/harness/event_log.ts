/**
 * Records what happened in each process, independently of the engine. Each process appends synchronously to its own
 * file, so a line survives a SIGKILL. Timestamps come from the machine's monotonic clock, which all processes share.
 *
 * The events of cron jobs go to a second file. They must not count as progress while the test waits for the queue to
 * drain.
 */
import { mkdirSync, openSync, readdirSync, readFileSync, statSync, writeSync } from 'node:fs';
import { join } from 'node:path';

export interface RunStart {
  what: 'start';
  n: string;
  id: string;
  target: string;
  key: string | undefined;
  version: number;
  /** The sequence number of this run within its process. */
  run: number;
  attempt: number;
  /**
   * Fast lane only: the job's partition and the pod's lease token for it. The token is `none` if the pod had no lease.
   */
  partition?: number;
  leaseToken?: string;
  /**
   * How many ms the pod's lease (on the partition or on the job) had left when the run started. For a fast-lane job,
   * the handler timeout is subtracted from this value.
   */
  leaseLeftMs?: number;
  slot?: string;
}

export type RunResult = 'ok' | 'failed' | 'unreachable';

export type LogEvent =
  | RunStart
  | { what: 'end'; n: string; run: number; result: RunResult }
  /** The after-commit hook ran for the transaction that enqueued these jobs. */
  | { what: 'hook'; jobs: string[] }
  /** A transaction was aborted after it enqueued these jobs, so they must not exist. */
  | { what: 'aborted'; jobs: string[] }
  /**
   * A business transaction ended. `ms` is how long the caller waited, including the time to send lossy jobs to Redis.
   */
  | { what: 'business'; ms: number; error?: string }
  /** The engine reported that it dropped lossy jobs. */
  | { what: 'dropped'; target: string; count: number; reason: string }
  /** The engine reclaimed long-lane jobs whose lease expired while they ran. */
  | { what: 'reclaimed'; jobs: number }
  | { what: 'dead'; id: string; reason: string }
  /** A Kafka send failed with this error. The record may still have arrived. */
  | { what: 'not_sent'; target: string; error: string }
  /** The engine reported that it skipped a scheduled run. `slot` is the scheduled time. */
  | { what: 'skipped'; code: string; slot: string }
  | { what: 'poisoned'; n: string }
  | { what: 'trouble'; text: string }
  | { what: 'stopped' };

export type LogLine = LogEvent & { at: number; pod: string };

export const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export class EventLog {
  private readonly file: number;
  private readonly slots: number;
  private readonly slotRuns = new Set<number>();

  constructor(
    folder: string,
    private readonly pod: string,
  ) {
    mkdirSync(folder, { recursive: true });
    this.file = openSync(join(folder, `${pod}.ledger`), 'a');
    this.slots = openSync(join(folder, `${pod}.slots`), 'a');
  }

  write(event: LogEvent): void {
    const file = this.isSlotEvent(event) ? this.slots : this.file;
    writeSync(file, `${JSON.stringify({ at: monotonicMs(), pod: this.pod, ...event })}\n`);
  }

  private isSlotEvent(event: LogEvent): boolean {
    if (event.what === 'skipped') return true;
    if (event.what === 'start' && event.slot !== undefined) this.slotRuns.add(event.run);
    return (event.what === 'start' || event.what === 'end') && this.slotRuns.has(event.run);
  }
}

/** Returns the total size of the event log files in bytes. The files for cron jobs are not counted. */
export function eventLogBytes(folder: string): number {
  const names = readdirSync(folder).filter((name) => name.endsWith('.ledger'));
  return names.reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
}

/** Returns the events of all processes, oldest first. Ignores a last line that was truncated by a kill. */
export const readEventLogs = (folder: string): LogLine[] => read(folder, ['.ledger', '.slots']);

/** Returns only the events of cron jobs. */
export const readSlots = (folder: string): LogLine[] => read(folder, ['.slots']);

function read(folder: string, extensions: readonly string[]): LogLine[] {
  const names = readdirSync(folder).filter((name) => extensions.some((extension) => name.endsWith(extension)));
  const lines = names.flatMap((name) =>
    readFileSync(join(folder, name), 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as LogLine),
  );
  return lines.sort((a, b) => a.at - b.at);
}
