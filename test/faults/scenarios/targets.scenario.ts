import { MOST_ON_END_TRIES } from '../../../src/jobs/policy/crashes.js';
import { groupBy } from '../harness/evidence.js';
import {
  FAST_TARGETS,
  isAtMostOnce,
  isBatch,
  LIMITED_TARGET,
  LONG_TARGETS,
  PROBE_MS,
  type Behaviour,
  type PlannedRow,
} from '../harness/pod_settings.js';
import { machineMs, readLedgers } from '../harness/ledger.js';
import type { Scenario } from '../harness/scenario.types.js';
import { until } from '../harness/takeover.js';
import type { World } from '../harness/world.js';

const DOWN_MS = 5_000;
/** Rows of one transaction. */
const SLICE = 50;

/** Sends `count` rows of each target to a pod, in slices. */
async function pileUp(world: World, targets: readonly string[], count: number): Promise<void> {
  for (let from = 0; from < count; from += SLICE) {
    for (const target of targets) {
      const rows = Array.from({ length: Math.min(SLICE, count - from) }, (_, index): PlannedRow => {
        const n = `${target} #${from + index}`;
        const key = target.startsWith('fast:') && index % 2 === 0 ? { key: `${target} pile ${index % 10}` } : {};
        return { n, target, behaviour: 'ok', ...key, ...(target === 'long:exclusive' && { code: 'x1' }) };
      });
      const failed = await world.alive[0]!.call({ do: 'enqueue', items: rows });
      if (failed) world.violated('scenario', `a pile could not be enqueued: ${failed}`);
    }
  }
}

/** What stands between a target that is down and its rows: nothing is charged, and little is tried. */
export const targetDown: Scenario = {
  name: 'target_down',
  calm: true,
  about: 'targets of both lanes are down while many rows arrive; no attempt is spent, one probe at a time goes through',
  async run(world, length) {
    const down = world.random.shuffle([...FAST_TARGETS, ...LONG_TARGETS]).slice(0, 3);
    world.fault(`${down.join(', ')} down for ${DOWN_MS * length} ms under ${length} x 300 rows`);
    const from = machineMs();
    const ends = down.map((target) => world.takeDown(target));
    await pileUp(world, down, 100 * length);
    await world.wait(DOWN_MS * length);
    const charged = await world.jobs.countDocuments({
      target: { $in: down },
      'payload.behaviour': 'ok',
      attempts: { $gt: 0 },
    });
    if (charged > 0) world.violated('scenario', `${charged} rows were charged for a target that was down`);
    for (const end of ends) end();
    const tried = triedWhile(world, down, from, machineMs());
    // The first finding of every pod and cell may come at once; then it is one probe per interval over all pods.
    const most = world.alive.length * 8 + (machineMs() - from) / PROBE_MS;
    for (const [target, count] of tried) {
      if (count > most * 1.5)
        world.violated('scenario', `${target} was tried ${count} times while it was down, expected ${most}`);
    }
  },
};

function triedWhile(world: World, down: readonly string[], from: number, to: number): Map<string, number> {
  const counts = new Map<string, number>();
  for (const line of readLedgers(world.folder)) {
    if (line.what !== 'start' || line.at < from || line.at > to || !down.includes(line.target)) continue;
    const batch = isBatch(line.target); // a probe is one row, what found it down was a batch
    if (!batch) counts.set(line.target, (counts.get(line.target) ?? 0) + 1);
  }
  return counts;
}

/** Crashes after which a row goes DEAD. */
const MAX_CRASHES = 4;
const POISON_MS = 120_000;
const DEADLY: readonly Behaviour[] = ['poison', 'deadly_hook', 'deadly_key'];
const mayBeDead = ({ behaviour }: { behaviour: string }): boolean =>
  [...DEADLY, 'reject'].includes(behaviour as Behaviour);

const kindsOf = (world: World, once: boolean): string[] =>
  world.random.shuffle([...FAST_TARGETS, ...LONG_TARGETS].filter((target) => isAtMostOnce(target) === once));

const poisonRow = (target: string, index: number): PlannedRow => ({
  n: `poison ${index}`,
  target,
  behaviour: 'poison',
  ...(target === 'long:exclusive' && { code: 'x1' }),
  ...(target.startsWith('fast:') && { key: `poisoned ${target}` }),
});

/** Enqueues rows that kill whoever takes them, and starts a pod for each one that dies until those rows are DEAD. */
async function untilDead(world: World, rows: readonly PlannedRow[]): Promise<void> {
  const failed = await world.alive[0]!.call({ do: 'enqueue', items: [...rows] });
  if (failed && failed !== 'the pod ended') world.violated('scenario', failed);
  const deadly = { 'payload.behaviour': { $in: DEADLY }, status: { $ne: 'DEAD' as const } };
  const over = async (): Promise<boolean> => {
    if (world.alive.length < 2) await world.start();
    return (await world.jobs.countDocuments(deadly)) === 0;
  };
  if (!(await until(over, POISON_MS))) world.violated('scenario', 'rows that kill their pods did not end');
}

/** Rows that kill whoever runs them: two at a time, since what runs beside several of them may be counted with each. */
export const poison: Scenario = {
  name: 'poison',
  about: 'rows whose handler kills its process: each ends DEAD, at most once at its first run, and nothing else does',
  prepare(world) {
    world.defaults = { max_crashes: MAX_CRASHES };
    world.expectDead = mayBeDead;
  },
  async run(world, length) {
    const [again, once] = [kindsOf(world, false), kindsOf(world, true)];
    for (let round = 0; round < length; round++) {
      const targets = [again[round % again.length]!, once[round % once.length]!];
      const rows = targets.map((target, index) => poisonRow(target, 2 * round + index));
      world.fault(`poison rows of ${targets.join(' and ')}; pods that die are started again`);
      await untilDead(world, rows);
    }
  },
  judge(world, lines) {
    const killed = lines.filter(({ what }) => what === 'poisoned').length;
    if (killed < MAX_CRASHES) world.violated('scenario', `poison rows killed ${killed} pods, expected ${MAX_CRASHES}`);
  },
};

/** Not only handlers are the host's code: `on_end` and the `key` of a rate limit may end the process as well. */
export const deadlyHooks: Scenario = {
  name: 'deadly_hooks',
  about:
    "an `on_end` and a rate limit's `key` that kill their process: their rows end DEAD after a few pods, no other does",
  prepare(world) {
    world.defaults = { max_crashes: MAX_CRASHES, limits: true, targets: [...FAST_TARGETS, ...LONG_TARGETS] };
    world.expectDead = mayBeDead;
  },
  async run(world, length) {
    // At most once: the pod that runs the row dies of it, and then pods that judge what was in flight.
    const hooked = world.random.shuffle(['fast:at_most_once', 'fast:batch:at_most_once']);
    for (let round = 0; round < length; round++) {
      const target = hooked[round % hooked.length]!;
      world.fault(`the on_end of a row of ${target} kills its pods, then the rate key of another row does`);
      await untilDead(world, [{ n: `hook ${round}`, target, behaviour: 'deadly_hook' }]);
      await untilDead(world, [
        { n: `key ${round}`, target: LIMITED_TARGET, behaviour: 'deadly_key' },
        ...[1, 2, 3].map((nth) => ({ n: `beside ${round} ${nth}`, target: LIMITED_TARGET, behaviour: 'ok' }) as const),
      ]);
    }
  },
  judge(world, lines) {
    const killed = groupBy(
      lines.flatMap((line) => (line.what === 'poisoned' ? line.n : [])),
      (n) => n,
    );
    for (const kind of ['hook', 'key']) {
      if (![...killed.keys()].some((n) => n.startsWith(kind))) world.violated('scenario', `no ${kind} killed a pod`);
    }
    for (const [n, pods] of killed) {
      if (pods.length > MAX_CRASHES + MOST_ON_END_TRIES) world.violated('scenario', `${n} killed ${pods.length} pods`);
    }
  },
};
