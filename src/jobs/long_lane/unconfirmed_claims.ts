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
  /** Monotonic time of the final query for the claim's jobs. `Infinity` until the first query sets it. */
  checkUntil: number;
}

/** The database may apply a claim late. The pod keeps querying for the claim's jobs this long after the first query. */
const MAX_APPLY_DELAY_MS = 30_000;

/** Interval between queries for the jobs of an unconfirmed claim. A busy lane would otherwise query constantly. */
export const CLAIM_CHECK_MS = 1_000;

/**
 * Tracks claims that may have acquired jobs without this pod starting them, because the response was lost or an error
 * followed the claim. `Claims` queries those jobs by claim token. It repeats the query, because the database may apply
 * a claim after the first query. This class itself sends no database commands.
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

  /** Returns the claims whose jobs should be queried now. */
  due(now: number): OpenClaim[] {
    return this.claims.filter(({ checkAt }) => checkAt <= now);
  }

  /** Records that the jobs of these claims were queried. A query at or after `checkUntil` is the claim's last. */
  markChecked(claims: readonly OpenClaim[], now: number): void {
    for (const claim of claims) {
      claim.checkAt = now + CLAIM_CHECK_MS;
      claim.checkUntil = Math.min(claim.checkUntil, now + MAX_APPLY_DELAY_MS);
      if (now >= claim.checkUntil) claim.confirmed = true;
    }
  }

  /**
   * Stops tracking jobs that were passed to the worker, so that they start only once. Also forgets the claims that
   * cannot acquire any more jobs.
   */
  handOver(jobs: readonly Pick<JobDoc, '_id' | 'claim_token'>[]): void {
    const handed = new Set(jobs.map(claimId));
    this.claims = this.claims.filter((claim) => {
      claim.ids = claim.ids.filter((_id) => !handed.has(claimId({ _id, claim_token: claim.token })));
      return claim.ids.length > 0 && !claim.confirmed;
    });
  }
}
