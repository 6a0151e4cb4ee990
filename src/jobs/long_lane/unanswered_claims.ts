import type { Types } from 'mongoose';
import type { JobDoc } from '../store/jobs.schema.js';
import { claimId } from '../store/long_lane.store.js';

export interface OpenClaim {
  /** Rows that it may still win. */
  ids: readonly Types.ObjectId[];
  readonly token: string;
  /** Monotonic time until which this pod trusts the claim. */
  readonly deadline: number;
  /** Its rows have no place to start (`beyond`). */
  readonly beyond?: boolean;
  /** The database has said which rows the claim won: no more can turn up. */
  answered: boolean;
  /** Monotonic time of the next search for its rows. */
  lookAt: number;
  /** Monotonic time of the last search; set by the first one. */
  lookUntil: number;
}

/** How long after the first search the database may still carry out a claim, in ms. */
const LATE_MS = 30_000;

/** Wait between two searches, in ms: a busy lane has many rounds a second. */
export const LOOK_MS = 1_000;

/**
 * Claims that may have won rows which this pod has not started, because the reply was lost or the round failed. The
 * rows are searched for by the claim's token, and more than once: the database may carry out a claim after the first
 * search. This class sends no commands itself.
 */
export class UnansweredClaims {
  private claims: OpenClaim[] = [];

  add(claim: Pick<OpenClaim, 'ids' | 'token' | 'deadline' | 'beyond'>): OpenClaim {
    const open = { ...claim, answered: false, lookAt: 0, lookUntil: Infinity };
    this.claims.push(open);
    return open;
  }

  get isEmpty(): boolean {
    return this.claims.length === 0;
  }

  /** The claims whose rows are to be searched for now. */
  due(now: number): OpenClaim[] {
    return this.claims.filter(({ lookAt }) => lookAt <= now);
  }

  /** The rows of these claims were searched for. A search at or after `lookUntil` is the last one. */
  looked(claims: readonly OpenClaim[], now: number): void {
    for (const claim of claims) {
      claim.lookAt = now + LOOK_MS;
      claim.lookUntil = Math.min(claim.lookUntil, now + LATE_MS);
      if (now >= claim.lookUntil) claim.answered = true;
    }
  }

  /** A round has taken over these rows: no search must find them again. Forgets claims that can win no more. */
  handOver(rows: readonly Pick<JobDoc, '_id' | 'claim_token'>[]): void {
    const handed = new Set(rows.map(claimId));
    this.claims = this.claims.filter((claim) => {
      claim.ids = claim.ids.filter((_id) => !handed.has(claimId({ _id, claim_token: claim.token })));
      return claim.ids.length > 0 && !claim.answered;
    });
  }
}
