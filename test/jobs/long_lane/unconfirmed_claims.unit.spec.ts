/**
 * Tests `UnconfirmedClaims`. If the response to a claim is lost, the pod does not know which jobs it got. The class
 * tracks such a claim until the worker has received all of those jobs. The worker must not receive a job twice.
 */
import { describe, expect, it } from '@jest/globals';
import { Types } from 'mongoose';
import { UnconfirmedClaims } from '../../../src/jobs/long_lane/unconfirmed_claims.js';

describe('UnconfirmedClaims', () => {
  const ids = [new Types.ObjectId(), new Types.ObjectId()] as const;

  it('stops tracking a job that was handed over, and keeps the others', () => {
    const claims = new UnconfirmedClaims();
    claims.add({ ids, token: 'a', deadline: 9 });
    claims.handOver([{ _id: ids[0], claim_token: 'a' }]);
    expect(claims.due(0)).toMatchObject([{ ids: [ids[1]], token: 'a' }]);
    claims.handOver([{ _id: ids[1], claim_token: 'a' }]);
    expect(claims.due(0)).toEqual([]);
  });

  it('keeps tracking a job that was handed over under another claim token', () => {
    const claims = new UnconfirmedClaims();
    claims.add({ ids, token: 'a', deadline: 9 });
    claims.handOver([{ _id: ids[0], claim_token: 'b' }]);
    expect(claims.due(0)).toMatchObject([{ ids: [...ids] }]);
  });
});
