import type { Types } from 'mongoose';
import type { JobDoc } from '../store/jobs.schema.js';
import { claimId } from '../store/long_lane.store.js';

export interface OpenClaim {
  /** The jobs that this claim may still acquire. */
  ids: readonly Types.ObjectId[];
  readonly token: string;
  /** Monotonic time until which this pod trusts the claim. */
  readonly deadline: number;
  /** True if the jobs have no concurrency slot and were claimed only to check their rate limits. */
  readonly lookahead?: boolean;
  /** True once the claim's result is final, so that no more jobs can appear with its token. */
  confirmed: boolean;
  /** Monotonic time of the next query for the claim's jobs. */
  checkAt: number;
  /** Monotonic time of the final query. It is set by the first query. */
  checkUntil: number;
}

/** How long after the first check the database may still apply a delayed claim. */
const MAX_APPLY_DELAY_MS = 30_000;

/** Interval between checks of a claim. Without it, a busy lane would check many times a second. */
export const CLAIM_CHECK_MS = 1_000;

/**
 * Tracks claims that may have acquired jobs which this pod has not started, because the response was lost or the round
 * failed. `Claims` queries those jobs by claim token. It does so repeatedly, because the database may apply a claim
 * after the first query. This class sends no commands.
 */
export class UnconfirmedClaims {
  private claims: OpenClaim[] = [];

  add(claim: Pick<OpenClaim, 'ids' | 'token' | 'deadline' | 'lookahead'>): OpenClaim {
    const open: OpenClaim = { ...claim, confirmed: false, checkAt: 0, checkUntil: Infinity };
    this.claims.push(open);
    return open;
  }

  get isEmpty(): boolean {
    return this.claims.length === 0;
  }

  /** Returns the claims that should be checked now. */
  due(now: number): OpenClaim[] {
    return this.claims.filter(({ checkAt }) => checkAt <= now);
  }

  /** Records that these claims were checked. A check at or after `checkUntil` is the final one. */
  markChecked(claims: readonly OpenClaim[], now: number): void {
    for (const claim of claims) {
      claim.checkAt = now + CLAIM_CHECK_MS;
      claim.checkUntil = Math.min(claim.checkUntil, now + MAX_APPLY_DELAY_MS);
      if (now >= claim.checkUntil) claim.confirmed = true;
    }
  }

  /** Stops tracking jobs that were passed to the worker, so they start only once. Drops claims that are finished. */
  handOver(jobs: readonly Pick<JobDoc, '_id' | 'claim_token'>[]): void {
    const handed = new Set(jobs.map(claimId));
    this.claims = this.claims.filter((claim) => {
      claim.ids = claim.ids.filter((_id) => !handed.has(claimId({ _id, claim_token: claim.token })));
      return claim.ids.length > 0 && !claim.confirmed;
    });
  }
}
