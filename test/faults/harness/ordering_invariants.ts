/** Checks that jobs with the same key run in version order. */
import { groupBy, retriesOf, type Evidence, type Run, type Violation } from './invariant_evidence.js';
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
      // A DEAD job does not block its key, so each admin retry allows one out-of-order run.
      found.slice(retries(n)).map(toViolation),
    ),
  );
}

/**
 * Finds runs that started after a higher version of the same key, which ran either between two attempts of the job or
 * before its first attempt. The latter also counts, because versions are assigned in commit order.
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
 * Returns the first run in `since` that should have waited for the job of `before`. Kafka is exempt, because it may
 * receive a record again.
 */
function findOvertaker(before: Run, since: readonly Run[]): Run | undefined {
  if (before.target.startsWith('kafka:')) return undefined;
  return since.find((run) => run.version > before.version && !sharesMarker(before, run));
}

/**
 * Whether both runs can belong to the same in-flight marker: the later run is in the same batch as `before`, or follows
 * its success. The outcomes of one marker are written together, so all its jobs are sent again if the pod dies.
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
