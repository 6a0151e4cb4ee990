import { BootError } from '../common/errors.js';
import { timeZone } from './time_zone.js';

/** Options of `SchedulesModule.forRoot()`. An unknown option fails the boot. */
export interface SchedulesModuleOptions {
  /** The time zone for schedules that do not set one: an IANA name or a UTC offset. Default: `+07:00`. */
  readonly timezone?: string;
}

export interface SchedulesConfig extends Required<SchedulesModuleOptions> {
  /** True if the application did not set `timezone`. */
  readonly usesDefaultZone: boolean;
}

const DEFAULT_ZONE = '+07:00';
export const SCHEDULES_CONFIG = Symbol('sidelane.schedules.config');

/** Validates the options and applies the default time zone. Throws `invalid_options` with the invalid option's name. */
export function resolveSchedulesOptions(raw: SchedulesModuleOptions = {}): SchedulesConfig {
  const { timezone = DEFAULT_ZONE, ...rest } = raw;
  const unknown = Object.keys(rest)[0];
  if (unknown !== undefined) throw invalid(`schedules.${unknown}`, `schedules.${unknown}: unknown option`);
  try {
    timeZone(timezone, 'schedules.timezone');
  } catch (error) {
    throw invalid('schedules.timezone', (error as Error).message, error);
  }
  return { timezone, usesDefaultZone: raw.timezone === undefined };
}

function invalid(field: string, message: string, cause?: unknown): BootError {
  return new BootError('invalid_options', message, field, { cause });
}
