/** Checks that jobs with the same key run in version order. */
import { groupBy, retriesOf, type Evidence, type Run, type Violation } from './scenario_run_data.js';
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
 * Finds runs that started out of order: a job with the same ordering key and a higher version had already started.
 *
 * The newer job may have started between two attempts of the older job, or before the older job's first attempt. The
 * second case is a violation too, because the test assigns versions in commit order.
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
 * Returns the first run that overtook a job between two attempts of that job. The parameter `before` is the earlier
 * attempt. The parameter `since` lists the runs with the same ordering key between the two attempts.
 *
 * Kafka targets are not checked, because a broker may receive the same record twice.
 */
function findOvertaker(before: Run, since: readonly Run[]): Run | undefined {
  if (before.target.startsWith('kafka:')) return undefined;
  return since.find((run) => run.version > before.version && !sharesMarker(before, run));
}

/**
 * Whether two runs may belong to one group of jobs that the pod recorded as in flight. The pod writes the outcomes of
 * such a group together. So if the pod dies, the whole group is sent again, and that is not an ordering violation.
 *
 * For a batch handler, the later run must have started before the earlier run ended. For other handlers, the later run
 * must have started after the earlier run succeeded.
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
