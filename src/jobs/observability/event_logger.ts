/**
 * Turns engine events into log lines: one JSON object per line, written through Nest's logger. Lines never contain a
 * payload, an ordering key, a header or a credential, and error messages are truncated and masked. Lines do contain the
 * `dedupe_key`, because operators use it to find a job. A `dedupe_key` must therefore not be secret.
 */
import { Inject, Injectable, Logger } from '@nestjs/common';
import { stackOf } from '../../common/errors.js';
import { safeLog } from '../../common/non_throwing_logger.js';
import { JobsEvents, type JobsEvent, type RowRef } from '../jobs.events.js';
import { logText } from '../policy/logged_error_text.js';

export interface LogLine {
  readonly level: 'log' | 'warn' | 'error';
  readonly line: { readonly msg: string } & Readonly<Record<string, unknown>>;
}

@Injectable()
export class JobsLog {
  constructor(@Inject(JobsEvents) events: JobsEvents) {
    events.on((event) => {
      // `run_ended` is emitted for every job, so skip the formatting if its log level is disabled.
      if (event.type === 'run_ended' && !('error' in event) && !Logger.isLevelEnabled('log')) return;
      for (const { level, line } of toLogLines(event)) safeLog(level, JSON.stringify(line));
    });
  }
}

/** Returns the log lines for an event. A job that runs normally produces only one line, for its `run_ended` event. */
export function toLogLines(event: JobsEvent): LogLine[] {
  switch (event.type) {
    case 'run_ended':
      return runEndedLines(event);
    case 'run_over_time':
      return warn('job over its time', { ...jobFields(event.row), timeout_ms: event.ms });
    case 'dead':
      return error('job dead alert', { ...jobFields(event.row), reason: logText(event.reason) });
    case 'delivered_after_all':
      return warn('job was delivered after all', { ...jobFields(event.row), result: 'success' });
    case 'on_end_failed':
      return error('on_end failed', {
        ...jobFields(event.row),
        error: logText(event.error),
        stack: stackOf(event.error),
      });
    case 'on_dead_failed':
      return error('on_dead failed', { ...jobFields(event.row), error: logText(event.error) });
    case 'cancel_requested':
      return log('job cancel requested', pick(event, 'id', 'actor'));
    case 'skipped':
      return event.rows.flatMap((job) => log('job skipped', { ...adminActionFields(job, event), result: 'skipped' }));
    case 'retried':
      return event.rows.flatMap((job) => log('job retried', { ...adminActionFields(job, event), result: 'retried' }));
    case 'expired':
      return log('rows expired', pick(event, 'rows'));
    case 'too_late':
      return log('job came too late', { id: event.row.id, ...jobFields(event.row), result: 'too_late' });
    case 'cancelled':
      return log('job cancelled', { ...adminActionFields(event.row, event), result: 'cancelled' });
    case 'outcome_lost':
      return warn('outcome lost: somebody else had ended these rows', {
        ...pick(event, 'target', 'partition'),
        rows: event.count,
      });
    case 'outcome_kept':
      return error('outcome not written yet', pickWithError(event, 'target', 'partition'));
    case 'claim_lost': {
      const ids = event.rows.map(({ id }) => id);
      return warn('claim lost', { target: event.target, at: event.where, rows: event.count, ids });
    }
    case 'reclaimed':
      return warn('reclaimed after their lease', pick(event, 'again', 'dead', 'cancelled'));
    case 'left_behind':
      return warn('job left behind: this pod does not know its target', jobFields(event.row));
    case 'lane_changed':
      return log('jobs followed their target into its lane', pick(event, 'target', 'left', 'rows'));
    case 'round_failed':
      return error('round failed', pickWithError(event, 'target', 'partition'));
    case 'loop_failed':
      return error('loop failed and goes on', pickWithError(event, 'loop'));
    case 'boot_waits':
      return warn('boot waits for the database', {
        at_most_s: Math.ceil(event.left_ms / 1_000),
        error: logText(event.error),
      });
    case 'migration_started':
      return log('migration started', pick(event, 'step', 'format'));
    case 'setup_warned':
      return warn(`${event.off}: ${event.causes}. ${event.cure}`, pick(event, 'code'));
    case 'partitions_taken':
      return log('partitions taken', { partitions: formatRanges(event.partitions) });
    case 'partitions_released':
      return log('partitions released', { partitions: formatRanges(event.partitions) });
    case 'partitions_lost':
      return warn('partitions lost', { partitions: formatRanges(event.partitions) });
    case 'taken_over':
      return warn('taken over in flight', pick(event, 'partition', 'target', 'dead', 'counted'));
    case 'target_paused':
      return warn('target paused', {
        ...pick(event, 'target', 'by'),
        ms: event.ms ?? 'until_resumed',
        reason: logText(event.reason),
      });
    case 'target_resumed':
      return log('target resumed', pick(event, 'target'));
    case 'zone_assumed':
      return log(
        `schedules without a time zone are read in ${event.timezone}: SchedulesModule.forRoot({ timezone }) sets another`,
        { schedules: event.codes },
      );
    case 'slot_skipped':
      return warn('schedule slot skipped', pick(event, 'code', 'slot', 'at', 'reason'));
    case 'schedule_broken':
      return error('schedule cannot be used', pickWithError(event, 'code'));
    case 'lossy_drops_summed':
      return warn('lossy jobs dropped', pick(event, 'drops'));
    case 'redis_state':
      return event.state === 'up'
        ? log('redis is up', pick(event, 'use'))
        : warn('redis is down', pickWithError(event, 'use'));
    case 'redis_full':
      return event.state === 'ended'
        ? log('redis has room again', {})
        : warn('redis is full: new lossy jobs are dropped', {});
    case 'health_changed':
      return event.state === 'ended'
        ? log('health problem is over', pick(event, 'problem'))
        : error('health problem', pick(event, 'problem', 'state', 'detail'));
    case 'hinted':
    case 'hint_ignored':
    case 'lossy_dropped':
    case 'enqueued':
    case 'rate_limited':
    case 'run_started':
    case 'target_probed':
    case 'claimed':
    case 'target_ramping':
    case 'slot_enqueued':
      return [];
  }
}

/** These results come from an outage or a timeout, so a stack trace would not help. */
const RESULTS_WITHOUT_STACK = new Set(['unreachable', 'unknown', 'timed_out']);

function runEndedLines(event: Extract<JobsEvent, { type: 'run_ended' }>): LogLine[] {
  const fields = { ...jobFields(event.row), duration_ms: Math.round(event.ms), result: event.result };
  if (!('error' in event)) return log('job run', fields);
  const stack = RESULTS_WITHOUT_STACK.has(event.result) ? undefined : stackOf(event.error);
  return warn('job run', { ...fields, error: logText(event.error), ...(stack && { stack }) });
}

type LogFields = Readonly<Record<string, unknown>>;

const log = (msg: string, fields: LogFields): LogLine[] => [{ level: 'log', line: { msg, ...fields } }];
const warn = (msg: string, fields: LogFields): LogLine[] => [{ level: 'warn', line: { msg, ...fields } }];
const error = (msg: string, fields: LogFields): LogLine[] => [{ level: 'error', line: { msg, ...fields } }];

/** Copies only the listed fields, so that a field added to an event later is not logged by accident. */
function pick<T extends object, K extends keyof T & string>(event: T, ...names: K[]): LogFields {
  return Object.fromEntries(names.map((name) => [name, event[name]]));
}

/** Formats numbers as ranges, such as `0-2,7`. This keeps the line short when one pod owns all partitions. */
function formatRanges(numbers: readonly number[]): string {
  const sorted = [...numbers].sort((a, b) => a - b);
  const starts = sorted.filter((number, index) => sorted[index - 1] !== number - 1);
  const ends = sorted.filter((number, index) => sorted[index + 1] !== number + 1);
  return starts.map((start, index) => (start === ends[index] ? `${start}` : `${start}-${ends[index]}`)).join(',');
}

function pickWithError<T extends { error?: unknown }, K extends keyof T & string>(event: T, ...names: K[]): LogFields {
  return { ...pick(event, ...names), error: logText(event.error) };
}

/** Log fields for an admin action. The job id links the line to its audit entry. */
function adminActionFields(job: RowRef, { actor }: { actor?: string }): LogFields {
  return { id: job.id, ...jobFields(job), ...(actor !== undefined && { actor }) };
}

function jobFields({ code, target, dedupe_key, attempts }: RowRef): LogFields {
  return { code, target, dedupe_key, attempts };
}
