import type { Types } from 'mongoose';
import type { JobDoc } from '../store/jobs.schema.js';
import { claimId } from '../store/long_lane.store.js';

export interface OpenClaim {
  /** The jobs that the pod tried to claim and has not yet passed to the worker. */
  ids: readonly Types.ObjectId[];
  readonly token: string;
  /** Earliest monotonic time at which the claim can expire. */
  readonly deadline: number;
  /** True if the jobs will not run. The pod claimed them only to postpone them if they exceed their rate limit. */
  readonly lookahead?: boolean;
  /** True once the claim's result is final, so that no more jobs can appear with its token. */
  confirmed: boolean;
  /** Monotonic time of the next query for the claim's jobs. */
  checkAt: number;
  /** Monotonic time at which the pod stops searching for the claim's jobs. `Infinity` until the first search. */
  checkUntil: number;
}

/** How long the pod keeps searching for the jobs of an unconfirmed claim. The database may apply a claim late. */
const MAX_APPLY_DELAY_MS = 30_000;

/** Interval between queries for the jobs of an unconfirmed claim. A busy lane would otherwise query constantly. */
export const CLAIM_CHECK_MS = 1_000;

/**
 * Tracks unconfirmed claims. If a claim's response is lost or an error follows the claim, this pod may own jobs that it
 * has not started. The `Claims` class searches for those jobs by their claim token. It repeats the search, because the
 * database may apply the claim late. This class only keeps the state and sends no database commands.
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

  /** Records a search for the jobs of these claims. Once `checkUntil` is reached, a claim's result counts as final. */
  markChecked(claims: readonly OpenClaim[], now: number): void {
    for (const claim of claims) {
      claim.checkAt = now + CLAIM_CHECK_MS;
      claim.checkUntil = Math.min(claim.checkUntil, now + MAX_APPLY_DELAY_MS);
      if (now >= claim.checkUntil) claim.confirmed = true;
    }
  }

  /**
   * Stops tracking jobs that were passed to the worker, so that they start only once. Also forgets each claim whose
   * result is final or whose jobs have all been passed on.
   */
  handOver(jobs: readonly Pick<JobDoc, '_id' | 'claim_token'>[]): void {
    const handed = new Set(jobs.map(claimId));
    this.claims = this.claims.filter((claim) => {
      claim.ids = claim.ids.filter((_id) => !handed.has(claimId({ _id, claim_token: claim.token })));
      return claim.ids.length > 0 && !claim.confirmed;
    });
  }
}
