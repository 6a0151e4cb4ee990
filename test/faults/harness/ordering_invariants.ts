/** Checks that jobs with the same key run in version order. */
import { groupBy, retriesOf, type Evidence, type Run, type Violation } from './invariant_input.js';
import { isBatch } from './pod_settings.js';

interface Overtaken {
  run: Run;
  by: Run;
}

export function checkOrdering({ left, ...evidence }: Evidence, runs: readonly Run[]): Violation[] {
  const retries = retriesOf(evidence);
  // Ignore at-most-once Kafka jobs with an unknown outcome. The record may reach the broker long after the job became
  // DEAD.
  const unknown = new Set(left.filter(({ target }) => target === 'kafka:once').map(({ n }) => n));
  const keyed = runs.filter((run) => run.key !== undefined && isOrdered(run) && !unknown.has(run.n));
  return [...groupBy(keyed, ({ target, key }) => `${target} ${key}`).values()].flatMap((keyRuns) =>
    [...groupBy(findOvertakenRuns(keyRuns), ({ run }) => run.n)].flatMap(([n, found]) =>
      // Later jobs of an ordering key may run while an earlier job is DEAD. So each admin retry of that job allows one
      // out-of-order run.
      found.slice(retries(n)).map(toViolation),
    ),
  );
}

/**
 * Finds runs that started after a job with the same ordering key and a higher version. That newer job may have run
 * between two attempts of the older job, or before its first attempt. The second case is also a violation, because
 * versions are assigned in commit order.
 */
function findOvertakenRuns(keyRuns: readonly Run[]): Overtaken[] {
  const last = new Map<string, number>();
  let highest: Run | undefined;
  return keyRuns.flatMap((run, index): Overtaken[] => {
    const before = last.get(run.n);
    last.set(run.n, index);
    const by = before === undefined ? highest : findOvertaker(keyRuns[before]!, keyRuns.slice(before + 1, index));
    if (!highest || run.version > highest.version) highest = run;
    return by && by.version > run.version ? [{ run, by }] : [];
  });
}

/**
 * `before` is an attempt of a job, and `since` lists the runs of the same ordering key until that job's next attempt.
 * Returns the first of these runs that should have waited for the job. Kafka targets are not checked, because a broker
 * may receive the same record again.
 */
function findOvertaker(before: Run, since: readonly Run[]): Run | undefined {
  if (before.target.startsWith('kafka:')) return undefined;
  return since.find((run) => run.version > before.version && !sharesMarker(before, run));
}

/**
 * Whether the pod may have sent both jobs under one in-flight marker. This is the case if the later run is in the same
 * batch as `before`, or started after `before` succeeded. The outcomes of all jobs in a marker are written together, so
 * if the pod dies, all of them are sent again.
 */
function sharesMarker(before: Run, { pod, leaseToken, at }: Run): boolean {
  if (before.pod !== pod || before.leaseToken !== leaseToken) return false;
  const ended = before.ended && before.ended.at <= at ? before.ended.result : undefined;
  return isBatch(before.target) ? ended === undefined : ended === 'ok';
}

const isOrdered = ({ partition, target }: Run): boolean => partition !== undefined || target.startsWith('kafka:');

const describeRun = ({ n, version, pod }: Run): string => `${n} (version ${version}) on ${pod}`;

const toViolation = ({ run, by }: Overtaken): Violation => ({
  invariant: 'order',
  text: `${describeRun(run)} started after ${describeRun(by)}`,
});
