/** Faults that replace the primary within seconds. A secondary is asked to step up, which saves the election timeout. */
import { setTimeout as sleep } from 'node:timers/promises';
import { poll } from '../../support/cluster/poll.js';
import type { Server } from '../../support/cluster/mongo_process.js';
import { MEMBER_DELAY_MS } from '../harness/mongo_cluster.js';
import type { Fault, FaultContext } from './inject_fault.js';
import { quiesce, startTraffic } from './traffic.js';

const MAJORITY_DELAY_MS = 2_500;
/** Longer than the engine's lock timeout of 1 s, so the write has returned a write concern error before the kill. */
const KILL_AFTER_MS = 1_600;
/**
 * A new primary serves stale majority reads until its first write has replicated. Replication is stopped for this long,
 * because the pods would otherwise often discover the primary only afterwards.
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

/** The writes that follow the crash point reach only the old primary. */
export const rollback: Fault = {
  name: 'rollback',
  async begin({ primary }) {
    primary.link.delay_ms = MAJORITY_DELAY_MS;
    // Journaled, so that the member has something to roll back whatever the pod does next.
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
    void primary.stop(); // the pod resumes after the handover, while the process is still shutting down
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

/** Only a secondary with the newest oplog can win, so each is tried in turn. */
const electSuccessor = ({ set, primary }: FaultContext): Promise<void> => set.stepUp(...set.secondaries(primary));

const rollbackId = async (member: Server): Promise<unknown> => (await member.command({ replSetGetRBID: 1 }))['rbid'];
