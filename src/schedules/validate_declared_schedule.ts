/** Validates the options of a declared schedule and applies their defaults. */
import { InvalidInputError } from '../common/errors.js';
import type { Job, JobContext } from '../jobs/jobs.types.js';
import { parseCron } from './cron.js';
import { DEFAULT_RETRY_COUNT, defaultPolicy, MissedSlotPolicy } from './run_or_skip_rules.js';

/** The argument of a schedule handler. A slot is one scheduled occurrence. */
export interface SlotRun {
  /**
   * The scheduled time. For a manual run ("Run now"), it is the time of the request, unless the caller passed a time.
   */
  readonly slot: Date;
  /** The job that was enqueued for this scheduled occurrence. */
  readonly job: Job;
  /** The context of this run, including the attempt number and the abort signal. */
  readonly ctx: JobContext;
}

/**
 * Runs one occurrence (slot) of a schedule. Must be idempotent: if the pod crashes, the handler is called again for the
 * same slot.
 */
export type ScheduleHandler = (run: SlotRun) => Promise<unknown>;

/** Options of `@Schedule()`. */
export interface ScheduleOptions {
  /** The unique name of the schedule, used in the database and in URLs. Its target is `schedule:<code>`. */
  code: string;
  /** A cron expression with 5 fields, or 6 with seconds first. Supports month and weekday names, `L`, `W` and `#`. */
  cron: string;
  /** An IANA time zone or a UTC offset. Default: the module's `timezone`, which defaults to `+07:00`. */
  timezone?: string;
  /**
   * What to do with a scheduled run that is more than 60 s late. Default: `skip` if the schedule's interval is 5
   * minutes or less, otherwise `run_once`.
   */
  missed_slot_policy?: MissedSlotPolicy;
  /**
   * The maximum number of attempts per scheduled occurrence, including the first attempt. If all fail, the job becomes
   * DEAD. Default: 3.
   */
  retry_count?: number;
  /**
   * Timeout for one run, in ms, up to 30 days. `ctx.signal` aborts when the timeout expires. Neither a retry nor the
   * next scheduled run starts until the handler has returned. Default: `long_lane.timeout_ms` (1 h).
   */
  timeout_ms?: number;
  /**
   * How long to keep dead jobs, in ms, up to 10 years. Default: no time limit. Regardless of this option, a schedule
   * keeps only its ten newest dead jobs.
   */
  keep_dead_ms?: number;
}

/** The argument of `SchedulesService.declare()`. */
export interface ScheduleDeclaration extends ScheduleOptions {
  /** Called each time the schedule fires. */
  handler: ScheduleHandler;
}

/**
 * The options that are copied to the schedule document at every startup. `timeout_ms` and `keep_dead_ms` are not
 * stored, because they only configure the schedule's target.
 */
export type DeclaredFields = Readonly<Required<Omit<ScheduleOptions, 'timeout_ms' | 'keep_dead_ms'>>> & {
  readonly target: string;
};

const OPTIONS = ['code', 'cron', 'timezone', 'missed_slot_policy', 'retry_count', 'timeout_ms', 'keep_dead_ms'];
const KNOWN_OPTIONS = new Set([...OPTIONS, 'handler']);
const CODE_PATTERN = /^[A-Za-z0-9][A-Za-z0-9_.:-]{0,99}$/;
const MAX_RETRY_COUNT = 1000;

export const targetOf = (code: string): string => `schedule:${code}`;

/**
 * Validates a schedule declaration and applies the defaults. Throws `invalid_schedule`, `invalid_cron` or
 * `invalid_timezone`, with the name of the invalid field.
 */
export function checkDeclaration(declaration: ScheduleDeclaration, defaultZone: string): DeclaredFields {
  const { code, cron, timezone = defaultZone, missed_slot_policy, retry_count = DEFAULT_RETRY_COUNT } = declaration;
  for (const name of Object.keys(declaration))
    if (!KNOWN_OPTIONS.has(name)) throw invalidScheduleError(code, name, 'unknown option');
  if (typeof code !== 'string' || !CODE_PATTERN.test(code))
    throw invalidScheduleError(
      code,
      'code',
      'expected 1 to 100 letters, digits, "_", "-", "." or ":", starting with a letter or digit',
    );
  if (typeof declaration.handler !== 'function') throw invalidScheduleError(code, 'handler', 'expected a function');
  if (!Number.isSafeInteger(retry_count) || retry_count < 1 || retry_count > MAX_RETRY_COUNT)
    throw invalidScheduleError(
      code,
      'retry_count',
      `expected a whole number from 1 to ${MAX_RETRY_COUNT}, got ${retry_count}`,
    );
  return { code, target: targetOf(code), ...checkSlots(code, { cron, timezone, missed_slot_policy }), retry_count };
}

type SlotFields = Pick<DeclaredFields, 'cron' | 'timezone' | 'missed_slot_policy'>;

/** Validates the options that determine when a schedule runs. Throws the same errors as `checkDeclaration`. */
export function checkSlots(
  code: string,
  {
    cron,
    timezone,
    missed_slot_policy,
  }: Omit<SlotFields, 'missed_slot_policy'> & Pick<ScheduleOptions, 'missed_slot_policy'>,
): SlotFields {
  if (missed_slot_policy !== undefined && !Object.values(MissedSlotPolicy).includes(missed_slot_policy))
    throw invalidScheduleError(code, 'missed_slot_policy', `expected ${Object.values(MissedSlotPolicy).join(' or ')}`);
  const { interval_ms } = parseCron(cron, timezone);
  return { cron, timezone, missed_slot_policy: missed_slot_policy ?? defaultPolicy(interval_ms) };
}

export function invalidScheduleError(code: unknown, field: string, reason: string): InvalidInputError {
  const name = typeof code === 'string' ? code.slice(0, 100) : typeof code;
  return new InvalidInputError('invalid_schedule', `schedule ${name}: ${field}: ${reason}`, field);
}
