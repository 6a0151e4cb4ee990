/** Adjusts the result of a run that the engine aborted because of a shutdown, a lost claim or a timeout. */
import { DeliveryMode } from '../jobs.types.js';
import type { RunResult } from './job_outcome.js';

/**
 * Adjusts the result of an aborted handler. A failure does not count as an attempt, because the abort may have caused
 * it. An at-least-once job becomes due again. An at-most-once job must not run again, because it may already have had
 * its effect. Other results, such as `success`, `unreachable` and `rejected`, stay unchanged.
 */
export function resultAfterAbort(result: RunResult, mode: DeliveryMode): RunResult {
  if (result.kind !== 'answered' && result.kind !== 'timed_out' && result.kind !== 'unknown') return result;
  if (mode === DeliveryMode.atLeastOnce) return { kind: 'not_started', called: true };
  return result.kind === 'answered' ? { kind: 'unknown', error: result.error, target_up: true } : result;
}

/** A request that was interrupted by our own abort signal must not count as an outage of the target. */
export const withoutTargetBlame = (result: RunResult): RunResult =>
  result.kind === 'unknown' && result.broken_off ? { ...result, target_up: true } : result;

/**
 * Returns the result of a handler that finished after its timeout. The results `success`, `skipped` and `rejected` are
 * kept. Any other result may have been caused by the abort signal, so it counts as a timeout.
 */
export function resultAfterTimeout(result: RunResult, timedOut: RunResult): RunResult {
  return ['success', 'skipped', 'rejected'].includes(result.kind) ? result : timedOut;
}
