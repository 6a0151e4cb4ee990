/** Retry backoff: computes the delay after a failed attempt. */
import { fieldOf } from '../../common/errors.js';

/** Backoff with a fixed list of delays. */
export interface DelaysPolicy {
  /** Delays after the first, second, … failure, in ms. If there are more attempts, the last delay repeats. */
  readonly delays_ms: readonly number[];
  /**
   * Maximum fraction of the delay (0 to 1) added at random, so that jobs that failed together do not retry together.
   */
  readonly jitter: number;
}

/** Exponential backoff from `base_ms` up to `cap_ms`. Jitter makes each delay 50% to 100% of the computed value. */
export interface ExponentialPolicy {
  /** Delay after the first failure, in ms. It doubles after each further failure. */
  readonly base_ms: number;
  /** Maximum delay, in ms. */
  readonly cap_ms: number;
}

/** The backoff between a job's attempts: a list of delays, or exponential. */
export type RetryPolicy = DelaysPolicy | ExponentialPolicy;

/** Upper limit for all delays. A huge delay would overflow `Date`, and the job would then be due immediately. */
const MAX_DELAY_MS = 365 * 24 * 3600 * 1000;

/** Returns the delay before the next attempt, given the number of failed attempts. `random` is in [0, 1). */
export function retryDelayMs(attempts: number, policy: RetryPolicy, random: number): number {
  return Math.min(
    MAX_DELAY_MS,
    Math.round(
      'base_ms' in policy ? exponentialDelayMs(attempts, policy, random) : listedDelayMs(attempts, policy, random),
    ),
  );
}

function listedDelayMs(attempts: number, { delays_ms, jitter }: DelaysPolicy, random: number): number {
  const delay = delays_ms[Math.min(attempts, delays_ms.length) - 1] ?? 0;
  return delay * (1 + jitter * random);
}

function exponentialDelayMs(attempts: number, { base_ms, cap_ms }: ExponentialPolicy, random: number): number {
  const delay = Math.min(cap_ms, base_ms * 2 ** Math.min(attempts - 1, 60));
  return delay / 2 + (delay / 2) * random;
}

/** Returns true for a valid job delay: a whole number of ms, from 1 ms to one year. */
export function isDelay(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 1 && (value as number) <= MAX_DELAY_MS;
}

/** Caps the delay that a target can request, so that one bad Retry-After header cannot delay a job for weeks. */
const MAX_RETRY_AFTER_MS = 24 * 3600 * 1000;

/**
 * If the error has a valid `retry_after_ms`, returns a retry policy with that delay. This policy replaces the target's
 * backoff. It adds up to 10% jitter, so that jobs that failed together do not retry together.
 */
export function retryAfter(error: unknown): DelaysPolicy | undefined {
  const requestedMs = fieldOf(error, 'retry_after_ms');
  if (typeof requestedMs !== 'number' || !(requestedMs > 0)) return undefined;
  return { delays_ms: [Math.min(Math.ceil(requestedMs), MAX_RETRY_AFTER_MS)], jitter: 0.1 };
}

/** Returns a validation error message, or `undefined` if the policy is valid. */
export function validateRetryPolicy(policy: RetryPolicy): string | undefined {
  const isDelayOrZero = (value: unknown): boolean => value === 0 || isDelay(value);
  if ('base_ms' in policy) {
    if (!isDelayOrZero(policy.base_ms) || policy.base_ms < 1)
      return 'base_ms: expected a whole number of ms from 1 up to a year';
    if (!isDelayOrZero(policy.cap_ms) || policy.cap_ms < policy.base_ms)
      return 'cap_ms: expected a whole number of ms from base_ms up to a year';
    return undefined;
  }
  const { delays_ms, jitter } = policy;
  if (!Array.isArray(delays_ms) || delays_ms.length === 0 || !delays_ms.every(isDelayOrZero))
    return 'delays_ms: expected a list of whole numbers of ms';
  if (!(typeof jitter === 'number' && jitter >= 0 && jitter <= 1)) return 'jitter: expected a number from 0 to 1';
  return undefined;
}
