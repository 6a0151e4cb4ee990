/** Tests primary elections in a replica set of three members with 40 ms of latency between them. No pod crashes. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { Job, JobContext } from '../../src/jobs/jobs.types.js';
import { doctorFindings } from '../support/run_cli.js';
import { startReplicaSet, type ReplicaSet } from '../support/cluster/replica_set.js';
import { poll } from '../support/cluster/retry_until_success.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';

const sent: unknown[] = [];
let set: ReplicaSet;
let db: TestDatabase;
let pod: TestPod;

beforeAll(async () => {
  set = await startReplicaSet({ delay_ms: 0, election_ms: 2_000 });
  db = new TestDatabase(set.uri());
  const handler = async ({ payload }: Job, ctx: JobContext): Promise<void> => {
    sent.push(payload);
    if (payload === 'ctx.complete') await ctx.complete(async () => undefined);
  };
  pod = await db.pod({ partitions: 1 }, [{ name: 'cards:charge', handler }]);
  await pod.leases.heartbeat();
  for (const { link } of set.members) link.delay_ms = 40;
});
afterAll(() => set?.close());

it.each(['the engine', 'ctx.complete'])(
  'a job that %s deleted right before the failover is sent once',
  async (deletedBy) => {
    const primary = await set.healthy();
    await pod.sideEffect.enqueue('cards:charge', deletedBy, { key: 'card' });
    await pod.lane.runOnce();
    primary.link.cut = true;
    await primary.kill();
    // The pod's next read waits for the election, so it is one of the first reads that the new primary serves.
    await pod.drain();
    await primary.start();
    expect(sent.filter((payload) => payload === deletedBy)).toHaveLength(1);
  },
);

it('commands that wait for a frozen primary end soon after the election, and transactions run again', async () => {
  const primary = await set.healthy();
  await pod.leases.heartbeat();
  primary.freeze();
  const later = { delay_ms: 60_000 };
  const pending = Promise.allSettled([
    pod.lane.runOnce(),
    pod.leases.heartbeat(),
    inTransaction(pod.connection, () => pod.sideEffect.enqueue('cards:charge', 'later', later)),
  ]);
  await set.primary();
  const elected = performance.now();
  const [, , enqueue] = await pending;
  const waited = performance.now() - elected;
  primary.thaw();
  // The driver would wait 30 to 40 s for replies from the frozen primary. The engine stops waiting sooner.
  expect(waited).toBeLessThan(10_000);
  expect(enqueue.status).toBe('fulfilled');
  expect(await pod.jobs.countDocuments({ payload: 'later' })).toBe(1);
});

it('doctor does not warn about the write concern, and reports no_majority when only one member is left', async () => {
  const primary = await set.healthy();
  await pod.close();
  expect(await doctorFindings(set.uri(), db.name)).not.toContain('weak_commits');
  const [other, survivor] = set.others(primary);
  await Promise.all([primary.kill(), other!.kill()]);
  // If the survivor won a recent election, it stays primary until its election timeout.
  await poll('the survivor to step down', async () => !(await survivor!.command({ hello: 1 }))['isWritablePrimary']);
  expect(await doctorFindings(set.uri(), db.name)).toEqual(['no_majority']);
});
