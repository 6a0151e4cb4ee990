/** Stricter invariants for scenarios that inject no process faults and cut no database connections. */
import { groupBy, retriesOf, type Evidence, type Run, type Violation } from './scenario_run_data.js';
import { repeatsOf } from './delivery_invariants.js';
import { isAtMostOnce } from './pod_settings.js';

export function checkHealthyPods(evidence: Evidence, runs: readonly Run[]): Violation[] {
  if (!evidence.healthyPods) return [];
  const late = findTimedOutCompletions(evidence, runs);
  const checked = { ...evidence, left: evidence.left.filter(({ n }) => !late.has(n)) };
  const others = runs.filter(({ n }) => !late.has(n));
  return [
    ...findRepeatedRuns(evidence, others),
    ...findExpiredClaims(evidence),
    ...findFailedTransactions(evidence),
    ...findUnexpectedDeadJobs(checked),
  ];
}

/** The shortest handler timeout that any test pod uses. */
const TIMEOUT_MS = 1_000;

/**
 * Finds the jobs that use `ctx.complete` and exceeded the handler timeout. `ctx.complete` sends several database
 * commands, so a slow database is enough to cause that timeout. `checkHealthyPods` therefore ignores these jobs.
 */
function findTimedOutCompletions({ produced }: Evidence, runs: readonly Run[]): Set<string> {
  const completing = new Set(produced.flatMap(({ n, behaviour }) => (behaviour === 'complete' ? n : [])));
  const late = ({ at, ended }: Run): boolean => !ended || ended.at - at >= TIMEOUT_MS;
  return new Set(runs.flatMap((run) => (completing.has(run.n) && late(run) ? run.n : [])));
}

/**
 * An at-least-once job must not run again after a success, or twice concurrently. delivery_invariants.ts covers
 * at-most-once jobs.
 */
function findRepeatedRuns(evidence: Evidence, runs: readonly Run[]): Violation[] {
  const retries = retriesOf(evidence);
  const atLeastOnce = runs.filter(({ target }) => !isAtMostOnce(target) && !target.startsWith('kafka:'));
  return [...groupBy(atLeastOnce, ({ n }) => n)].flatMap(([n, jobRuns]) =>
    repeatsOf(jobRuns)
      .slice(retries(n))
      .map(({ run, before }): Violation => {
        const text = `${n} of ${run.target} ran on ${before.pod} and again on ${run.pod} without a fault`;
        return { invariant: 'healthy_pods', text };
      }),
  );
}

/** When no pod has a fault, no lease on a long-lane job (claim) may expire. */
function findExpiredClaims({ lines }: Evidence): Violation[] {
  return lines.flatMap((line): Violation[] =>
    line.what === 'reclaimed' ? [{ invariant: 'healthy_pods', text: `${line.pod} reclaimed ${line.jobs} jobs` }] : [],
  );
}

/** When no pod has a fault, none of the application's transactions may fail. */
function findFailedTransactions({ lines }: Evidence): Violation[] {
  return lines.flatMap((line): Violation[] =>
    line.what === 'business' && line.error ? [{ invariant: 'healthy_pods', text: `${line.pod}: ${line.error}` }] : [],
  );
}

/** In both delivery modes, a job may be DEAD only if the scenario expects it, for example after a rejection. */
function findUnexpectedDeadJobs({ left, produced, expectDead }: Evidence): Violation[] {
  const jobs = new Map(produced.map((job) => [job.n, job]));
  return left
    .filter(({ status, n }) => status === 'DEAD' && jobs.has(n) && !expectDead(jobs.get(n)!))
    .map(({ n, target, last_error }) => ({
      invariant: 'healthy_pods',
      text: `${n} of ${target} is DEAD: ${last_error}`,
    }));
}
