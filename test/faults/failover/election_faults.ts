/**
 * Faults that replace the MongoDB primary within seconds. They ask a secondary to step up, instead of waiting for the
 * election timeout.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { poll } from '../../support/cluster/retry_until_success.js';
import type { Server } from '../../support/cluster/mongo_process.js';
import { MEMBER_DELAY_MS } from '../harness/start_mongo_cluster.js';
import type { Fault, FaultContext } from './inject_fault.js';
import { quiesce, startTraffic } from './generate_job_traffic.js';

const MAJORITY_DELAY_MS = 2_500;
/**
 * How long to wait before killing the primary. The engine waits only 1 s for a write (its lock timeout). So a pod's
 * unreplicated write has already returned a write concern error when the primary dies.
 */
const KILL_AFTER_MS = 1_600;
/**
 * How long replication stays stopped after an election. A new primary serves stale majority reads until its first write
 * has replicated. Stopping replication extends that period. Otherwise it would often end before the pods find the new
 * primary.
 */
const STALE_READS_MS = 800;

export const stepDown: Fault = {
  name: 'step-down',
  begin: ({ primary }) => primary.command({ replSetStepDown: 60 }),
  async finish(context) {
    await electSuccessor(context);
    await context.primary.command({ replSetFreeze: 0 }); // makes the old primary electable again
  },
};

export const kill: Fault = {
  name: 'primary kill',
  begin: ({ primary }) => powerOff(primary),
  async finish(context) {
    const { set, primary } = context;
    await set.replication(set.secondaries(primary), false);
    await electSuccessor(context);
    await sleep(STALE_READS_MS);
    await set.replication(set.secondaries(primary), true);
    await primary.start();
  },
};

/**
 * Forces a replica set rollback. Delays replication, so that the pod's next writes reach only the primary. Then kills
 * the primary.
 */
export const rollback: Fault = {
  name: 'rollback',
  async begin({ primary }) {
    primary.link.delay_ms = MAJORITY_DELAY_MS;
    // Make one journaled write, so that this primary has something to roll back even if the pod writes nothing.
    await primary.command({ appendOplogNote: 1, data: { rollback: true }, writeConcern: { w: 1, j: true } });
  },
  async finish(context) {
    const { primary } = context;
    const before = await rollbackId(primary);
    await sleep(KILL_AFTER_MS);
    await powerOff(primary);
    primary.link.delay_ms = MEMBER_DELAY_MS;
    await electSuccessor(context);
    await primary.start();
    await poll('the old primary to roll back', async () => (await rollbackId(primary)) !== before);
  },
};

/** Restarts the members in the same order as a MongoDB upgrade: each secondary, then the primary. */
export const rollingRestart: Fault = {
  name: 'rolling restart',
  async prepare({ world, set, primary }) {
    startTraffic(world);
    for (const member of set.others(primary)) {
      await member.stop();
      await member.start();
      await set.healthy();
    }
    await quiesce(world);
  },
  async begin({ set, primary }) {
    // not awaited: the pod resumes as soon as there is a new primary, while the old one is still shutting down
    void primary.stop();
    await set.primary();
  },
  async finish({ primary }) {
    await primary.stop();
    await primary.start();
  },
};

/** Simulates a power failure: kills the member and drops the messages that have not reached the secondaries yet. */
function powerOff(member: Server): Promise<void> {
  member.link.cut = true;
  return member.kill();
}

/** Elects a new primary. Only a secondary with the newest oplog can win, so each secondary is tried in turn. */
const electSuccessor = ({ set, primary }: FaultContext): Promise<void> => set.stepUp(...set.secondaries(primary));

const rollbackId = async (member: Server): Promise<unknown> => (await member.command({ replSetGetRBID: 1 }))['rbid'];
