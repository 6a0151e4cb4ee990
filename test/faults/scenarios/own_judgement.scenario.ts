import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { runsOf } from '../harness/invariants.js';
import { readLedgers } from '../harness/ledger.js';
import type { MongoNetwork } from '../harness/mongo_proxy.js';
import type { PodProcess } from '../harness/pod_process.js';
import { FAST_TARGETS, isAtMostOnce, LEASE_MS, LONG_TARGETS } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { termsOf, until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';

const ONCE = FAST_TARGETS.filter(isAtMostOnce);
const CUTS: readonly MongoNetwork[] = ['refuse', 'stall', 'hole'];

const ROWS_BEFORE = 21;
const MORE_TRIES = 3;

const nameOf = ({ payload }: Pick<JobDoc, 'payload'>): string => (payload as { n: string }).n;

/** At-most-once rows whose handler is at work and will succeed, by name: whoever takes their partition has to judge them. */
async function inFlight(world: World): Promise<string[]> {
  const running = runsOf(readLedgers(world.folder)).flatMap(({ n, ended }) => (ended ? [] : n));
  const good = { 'payload.n': { $in: running }, 'payload.behaviour': { $in: ['ok', 'slow'] } };
  return (await world.jobs.find({ ...good, target: { $in: ONCE } }).toArray()).map(nameOf);
}

/** Cuts the only pod from the database until its leases are over. Returns what it delivered and could not write down. */
async function cut(world: World, pod: PodProcess): Promise<string[]> {
  const network = world.random.pick(CUTS);
  let sent: string[] = [];
  const caught = async (): Promise<boolean> => (sent = await inFlight(world)).length > 0;
  if (!(await until(caught))) world.violated('scenario', 'no row that runs at most once was in flight');
  pod.proxy.become(network);
  const ms = await world.wait(LEASE_MS + 600, LEASE_MS + 1_500);
  world.fault(`the only pod: ${network} for ${ms} ms with rows in flight`);
  const left = await world.jobs.find({ 'payload.n': { $in: sent } }).toArray();
  const ok = new Set(runsOf(readLedgers(world.folder)).flatMap(({ n, ended }) => (ended?.result === 'ok' ? n : [])));
  return left.map(nameOf).filter((n) => ok.has(n));
}

/** A pod renews expired leases that no other pod has taken, so none of the jobs that it delivered may become DEAD. */
export const ownJudgement: Scenario = {
  name: 'own_judgement',
  pods: 1,
  about:
    'the only pod is cut from the database past its lease with outcomes in memory, and writes them when it is back',
  prepare(world) {
    world.defaults = { handler_ms: 400, targets: [...ONCE, ...ONCE, ...FAST_TARGETS, ...LONG_TARGETS] };
  },
  async run(world, length) {
    const pod = world.alive[0]!;
    await world.business(ROWS_BEFORE);
    let found = 0;
    // What was just written when the cut came proves nothing.
    for (let tries = 0; found < length && tries < length + MORE_TRIES; tries++) {
      await termsOf(world, pod);
      const delivered = await cut(world, pod);
      if (delivered.length > 0) found++;
      pod.proxy.become('pass');
      const rows = { 'payload.n': { $in: delivered } };
      await until(async () => (await world.jobs.countDocuments({ ...rows, status: 'PENDING' })) === 0);
      for (const row of await world.jobs.find(rows).toArray())
        world.violated(
          'dead',
          `${nameOf(row)} was delivered by the pod that judged it: ${row.status}, ${row.last_error}`,
        );
    }
    if (found < length) world.violated('scenario', 'the pod had no outcome in memory');
  },
};
