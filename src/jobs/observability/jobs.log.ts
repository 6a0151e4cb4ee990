/**
 * All log lines of the engine, made from its events: one JSON object per line, through Nest's logger. None holds a
 * payload, a key, a header or a credential; error texts are cut and masked (policy/log_text.ts). They do hold the
 * `dedupe_key`, by which operators find a row: it must not be a secret.
 */
import { Inject, Injectable, Logger } from '@nestjs/common';
import { stackOf } from '../../common/errors.js';
import { say } from '../../common/host_log.js';
import { JobsEvents, type JobsEvent, type RowRef } from '../jobs.events.js';
import { logText } from '../policy/log_text.js';

export interface LogLine {
  readonly level: 'log' | 'warn' | 'error';
  readonly line: { readonly msg: string } & Readonly<Record<string, unknown>>;
}

@Injectable()
export class JobsLog {
  constructor(@Inject(JobsEvents) events: JobsEvents) {
    events.on((event) => {
      // Comes for every row: spare the effort.
      if (event.type === 'run_ended' && !('error' in event) && !Logger.isLevelEnabled('log')) return;
      for (const { level, line } of linesOf(event)) say(level, JSON.stringify(line));
    });
  }
}

/** The lines for an event. Of the events that come with every row only `run_ended` has one. */
export function linesOf(event: JobsEvent): LogLine[] {
  switch (event.type) {
    case 'run_ended':
      return runEnded(event);
    case 'run_over_time':
      return warn('job over its time', { ...named(event.row), timeout_ms: event.ms });
    case 'dead':
      return error('job dead alert', { ...named(event.row), reason: logText(event.reason) });
    case 'delivered_after_all':
      return warn('job was delivered after all', { ...named(event.row), result: 'success' });
    case 'on_end_failed':
      return error('on_end failed', {
        ...named(event.row),
        error: logText(event.error),
        stack: stackOf(event.error),
      });
    case 'on_dead_failed':
      return error('on_dead failed', { ...named(event.row), error: logText(event.error) });
    case 'cancel_requested':
      return log('job cancel requested', pick(event, 'id', 'actor'));
    case 'skipped':
      return event.rows.flatMap((row) => log('job skipped', { ...touched(row, event), result: 'skipped' }));
    case 'retried':
      return event.rows.flatMap((row) => log('job retried', { ...touched(row, event), result: 'retried' }));
    case 'expired':
      return log('rows expired', pick(event, 'rows'));
    case 'too_late':
      return log('job came too late', { id: event.row.id, ...named(event.row), result: 'too_late' });
    case 'cancelled':
      return log('job cancelled', { ...touched(event.row, event), result: 'cancelled' });
    case 'outcome_lost':
      return warn('outcome lost: somebody else had ended these rows', {
        ...pick(event, 'target', 'partition'),
        rows: event.count,
      });
    case 'outcome_kept':
      return error('outcome not written yet', failed(event, 'target', 'partition'));
    case 'claim_lost': {
      const ids = event.rows.map(({ id }) => id);
      return warn('claim lost', { target: event.target, at: event.where, rows: event.count, ids });
    }
    case 'reclaimed':
      return warn('reclaimed after their lease', pick(event, 'again', 'dead', 'cancelled'));
    case 'left_behind':
      return warn('job left behind: this pod does not know its target', named(event.row));
    case 'lane_changed':
      return log('jobs followed their target into its lane', pick(event, 'target', 'left', 'rows'));
    case 'round_failed':
      return error('round failed', failed(event, 'target', 'partition'));
    case 'loop_failed':
      return error('loop failed and goes on', failed(event, 'loop'));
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
      return log('partitions taken', { partitions: ranges(event.partitions) });
    case 'partitions_released':
      return log('partitions released', { partitions: ranges(event.partitions) });
    case 'partitions_lost':
      return warn('partitions lost', { partitions: ranges(event.partitions) });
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
      return error('schedule cannot be used', failed(event, 'code'));
    case 'lossy_drops_summed':
      return warn('lossy jobs dropped', pick(event, 'drops'));
    case 'redis_state':
      return event.state === 'up'
        ? log('redis is up', pick(event, 'use'))
        : warn('redis is down', failed(event, 'use'));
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

/** Ends that the target or the deadline decided: the place in the code says nothing. */
const NO_FAULT_OF_CODE = new Set(['unreachable', 'unknown', 'timed_out']);

function runEnded(event: Extract<JobsEvent, { type: 'run_ended' }>): LogLine[] {
  const facts = { ...named(event.row), duration_ms: Math.round(event.ms), result: event.result };
  if (!('error' in event)) return log('job run', facts);
  const stack = NO_FAULT_OF_CODE.has(event.result) ? undefined : stackOf(event.error);
  return warn('job run', { ...facts, error: logText(event.error), ...(stack && { stack }) });
}

type Facts = Readonly<Record<string, unknown>>;

const log = (msg: string, facts: Facts): LogLine[] => [{ level: 'log', line: { msg, ...facts } }];
const warn = (msg: string, facts: Facts): LogLine[] => [{ level: 'warn', line: { msg, ...facts } }];
const error = (msg: string, facts: Facts): LogLine[] => [{ level: 'error', line: { msg, ...facts } }];

/** Only the named fields: one that is added to an event later does not get into the log by itself. */
function pick<T extends object, K extends keyof T & string>(event: T, ...names: K[]): Facts {
  return Object.fromEntries(names.map((name) => [name, event[name]]));
}

/** `0-63`: an only pod has them all. */
function ranges(numbers: readonly number[]): string {
  const sorted = [...numbers].sort((a, b) => a - b);
  const starts = sorted.filter((number, index) => sorted[index - 1] !== number - 1);
  const ends = sorted.filter((number, index) => sorted[index + 1] !== number + 1);
  return starts.map((start, index) => (start === ends[index] ? `${start}` : `${start}-${ends[index]}`)).join(',');
}

function failed<T extends { error?: unknown }, K extends keyof T & string>(event: T, ...names: K[]): Facts {
  return { ...pick(event, ...names), error: logText(event.error) };
}

/** By an admin. The audit finds the change by the row's id. */
function touched(row: RowRef, { actor }: { actor?: string }): Facts {
  return { id: row.id, ...named(row), ...(actor !== undefined && { actor }) };
}

function named({ code, target, dedupe_key, attempts }: RowRef): Facts {
  return { code, target, dedupe_key, attempts };
}
