/** Classifies why a job became DEAD, and groups dead jobs that have the same cause. */
import { hash } from 'node:crypto';
import { truncateText, errorText } from '../../common/errors.js';

/**
 * Failure classes in which the target or the handler refused the job. The run had no effect, so a retry cannot cause a
 * duplicate.
 */
export const REFUSED = ['answered', 'rejected'] as const;

/** Failure classes in which crash recovery marked the job DEAD, because the job's pod stopped renewing its lease. */
export const CRASH_CLASSES = ['taken_over', 'lease_expired'] as const;

/**
 * Failure classes in which the last run's outcome is unknown. A retry may repeat the job's effect, such as a payment.
 */
export const MAY_HAVE_ARRIVED = ['unknown', 'timed_out', ...CRASH_CLASSES] as const;

export const DEATH_CLASSES = [...REFUSED, ...MAY_HAVE_ARRIVED] as const;
export type DeathClass = (typeof DEATH_CLASSES)[number];

/** Why a job became DEAD. Stored in the job's `death` field. */
export interface Death {
  readonly class: DeathClass;
  /** The error of the last run, normalized by `normalizeErrorText`. */
  readonly error: string;
  /** A hash shared by all dead jobs with the same target, job type (`code`), failure class and normalized error. */
  readonly group: string;
}

export function deathOf(
  { target, code }: { readonly target: string; readonly code: string },
  deathClass: string,
  error: unknown,
): Death {
  const kind = normalizeErrorText(error);
  return {
    class: deathClass as DeathClass,
    error: kind,
    group: `${deathGroupPrefix(target)}${digest(JSON.stringify([code, deathClass, kind]))}`,
  };
}

/** Returns the id prefix of a target's dead-job groups. The prefix keeps these groups adjacent in the index. */
export const deathGroupPrefix = (target: string): string => `${digest(target)}.`;

const digest = (text: string): string => hash('md5', text, 'base64url').slice(0, 12);

const MAX_INPUT_CHARS = 500;
const MAX_OUTPUT_CHARS = 200;

/**
 * Replaces numbers and ids in an error message with `#`, so that jobs with the same problem get the same text.
 * Normalizing twice changes nothing, so an admin can search by either `last_error` or the normalized text.
 */
export function normalizeErrorText(error: unknown): string {
  const text = errorText(error).replaceAll('\0', '').slice(0, MAX_INPUT_CHARS);
  const folded = text.replace(UUID, '#').replace(/\w+/g, (word) => (/\d/.test(word) ? '#' : word));
  return truncateText(folded, MAX_OUTPUT_CHARS);
}

const UUID = /\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b/gi;
