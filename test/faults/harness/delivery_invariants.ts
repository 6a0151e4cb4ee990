/** Detects lost jobs, jobs of uncommitted transactions, duplicate deliveries, and jobs that are DEAD for no reason. */
import { groupBy, retriesOf, type Evidence, type ProducedJob, type Run, type Violation } from './scenario_run_data.js';
import { isAtMostOnce, isBatch, isLossy, ON_END_TARGETS } from './pod_settings.js';

/** A test handler (pod_targets.ts) throws these error messages only when it has not delivered the job. */
const DEFINITE_ERRORS = ['the target is down', 'simulated outage', 'simulated failure'];

export function checkJobs(evidence: Evidence, runs: readonly Run[]): Violation[] {
  const runsByJob = groupBy(runs, ({ n }) => n);
  return [
    ...findLostJobs(evidence, runsByJob),
    ...findUncommittedJobs(evidence, runsByJob),
    ...findRunsAfterRemoval(evidence, runsByJob),
    ...findRepeatedHooks(evidence),
    ...findDuplicateDeliveries(evidence, runsByJob),
    ...findDuplicateChainJobs(evidence),
    ...findBrokenChains(evidence, runs),
    ...findOnEndMismatches(evidence),
    ...findDeadAtLeastOnceJobs(evidence),
    ...findDeadAfterDefiniteError(evidence),
  ];
}

/** Every committed job must have succeeded, still be in the database, or have been removed by an admin. */
function findLostJobs({ produced, left, audit }: Evidence, runsByJob: Map<string, Run[]>): Violation[] {
  const stored = new Set(left.map(({ n }) => n));
  const removed = new Set(audit.filter(({ action }) => action !== 'job.retry').map(({ n }) => n));
  const names = new Set(produced.map(({ n }) => n));
  const lost = produced.filter(({ n, target }) => {
    if (isLossy(target)) return false; // checked in lossy_job_invariants.ts
    const succeeded = runsByJob.get(n)?.some((run) => run.ended?.result === 'ok') || names.has(`${n}+`);
    return !succeeded && !stored.has(n) && !removed.has(n);
  });
  return lost.map(({ n, target }) => ({
    invariant: 'lost',
    text: `${n} of ${target} was committed, but disappeared without a successful run`,
  }));
}

/** A transaction that did not commit must leave no job and run no after-commit hook. */
function findUncommittedJobs({ produced, lines, left }: Evidence, runsByJob: Map<string, Run[]>): Violation[] {
  const names = new Set(produced.map(({ n }) => n));
  const ran = [...runsByJob].filter(([n, runs]) => !names.has(n) && runs[0]!.slot === undefined).map(([n]) => n);
  const stored = left.filter(({ n }) => !names.has(n)).map(({ n }) => n);
  const hooked = lines.flatMap((line) => (line.what === 'hook' ? line.jobs.filter((n) => !names.has(n)) : []));
  return [
    ...ran.map((n): Violation => ({ invariant: 'phantom', text: `${n} ran, but its transaction did not commit` })),
    ...stored.map((n): Violation => ({
      invariant: 'phantom',
      text: `${n} exists, but its transaction did not commit`,
    })),
    ...hooked.map((n): Violation => ({
      invariant: 'phantom',
      text: `the after-commit hook of ${n} ran without a commit`,
    })),
  ];
}

/** A job must not start after an admin has removed it. */
function findRunsAfterRemoval({ removed }: Evidence, runsByJob: Map<string, Run[]>): Violation[] {
  return removed.flatMap(({ n, at }) => {
    const after = runsByJob.get(n)?.find((run) => run.at > at);
    return after ? [{ invariant: 'phantom', text: `${n} started on ${after.pod} after an admin removed it` }] : [];
  });
}

/** An after-commit hook must not run more than once. */
function findRepeatedHooks({ lines }: Evidence): Violation[] {
  const hooked = lines.flatMap((line) => (line.what === 'hook' ? line.jobs : []));
  return [...groupBy(hooked, (n) => n)]
    .filter(([, times]) => times.length > 1)
    .map(([n, times]) => ({ invariant: 'phantom', text: `the after-commit hook of ${n} ran ${times.length} times` }));
}

/** Returns possible duplicate deliveries: runs that follow a successful run or a run with an unknown outcome. */
export function repeatsOf(runs: readonly Run[]): { run: Run; before: Run }[] {
  return runs.slice(1).flatMap((run, index) => {
    const before = runs[index]!;
    const failedDefinitely = before.ended && before.ended.at <= run.at && before.ended.result !== 'ok';
    return failedDefinitely ? [] : [{ run, before }];
  });
}

/** An at-most-once job may run again only if its previous run certainly failed, or if an admin retried the job. */
function findDuplicateDeliveries(evidence: Evidence, runsByJob: Map<string, Run[]>): Violation[] {
  const retries = retriesOf(evidence);
  return [...runsByJob].flatMap(([n, runs]) => {
    if (!isAtMostOnce(runs[0]!.target)) return [];
    return repeatsOf(runs)
      .slice(retries(n))
      .map(({ run, before }): Violation => {
        return { invariant: 'doubled', text: `${n} of ${run.target} ran on ${before.pod} and again on ${run.pod}` };
      });
  });
}

/** A follow-up job that a handler enqueues inside `ctx.complete` must not be enqueued more than once. */
function findDuplicateChainJobs({ produced }: Evidence): Violation[] {
  return [...groupBy(produced, ({ n }) => n)]
    .filter(([, jobs]) => jobs.length > 1)
    .map(([n, jobs]) => ({ invariant: 'chain', text: `${n} was enqueued ${jobs.length} times` }));
}

/** After `ctx.complete` succeeds, the follow-up job that it enqueued must exist, and the completed job must be gone. */
function findBrokenChains({ produced, left }: Evidence, runs: readonly Run[]): Violation[] {
  const jobs = new Map(produced.map((job) => [job.n, job]));
  const ended = new Set(runs.filter((run) => run.ended?.result === 'ok').map(({ n }) => n));
  const stopped = [...ended].filter((n) => callsComplete(jobs.get(n)) && !jobs.has(`${n}+`));
  const stayed = left.filter(({ n }) => callsComplete(jobs.get(n)) && jobs.has(`${n}+`));
  return [
    ...stopped.map((n): Violation => ({ invariant: 'chain', text: `${n} completed, but its next job does not exist` })),
    ...stayed.map(({ n, status }): Violation => ({
      invariant: 'chain',
      text: `${n} enqueued its next job, but is still ${status}`,
    })),
  ];
}

/** Whether the job's handler calls `ctx.complete`. Batch handlers never do, and Kafka jobs have no test handler. */
const callsComplete = (job: ProducedJob | undefined): boolean =>
  job?.behaviour === 'complete' && !isBatch(job.target) && !job.target.startsWith('kafka:');

/** The `on_end` hook must write one document each time a job becomes DEAD. Jobs whose hook kills the pod are exempt. */
function findOnEndMismatches({ produced, left, onEndCalls, audit }: Evidence): Violation[] {
  const withHook = new Set(produced.filter(({ target }) => ON_END_TARGETS.includes(target)).map(({ n }) => n));
  const withCrashingHook = new Set(produced.filter(({ behaviour }) => behaviour === 'deadly_hook').map(({ n }) => n));
  const dead = left.filter(({ status, target, n }) => {
    return status === 'DEAD' && ON_END_TARGETS.includes(target) && !withCrashingHook.has(n);
  });
  const stored = new Map(dead.map(({ id }) => [id, 1]));
  const names = new Map([...left, ...audit].map(({ id, n }) => [id, n]));
  const written = groupBy(onEndCalls, (id) => id);
  // Only DEAD jobs can be retried or skipped, so each of these actions proves that the job was DEAD once.
  const deaths = audit.filter(({ action, n }) => ['job.retry', 'job.skip'].includes(action) && withHook.has(n));
  const ended = groupBy(deaths, ({ id }) => id);
  return [...new Set([...written.keys(), ...stored.keys(), ...ended.keys()])].flatMap((id): Violation[] => {
    const expected = (ended.get(id)?.length ?? 0) + (stored.get(id) ?? 0);
    const found = written.get(id)?.length ?? 0;
    if (found === expected) return [];
    return [
      {
        invariant: 'on_end',
        text: `${names.get(id) ?? id} became DEAD ${expected} times, but on_end wrote ${found} documents`,
      },
    ];
  });
}

/** Injected faults alone must never make an at-least-once job DEAD. */
function findDeadAtLeastOnceJobs({ left, produced, expectDead, audit }: Evidence): Violation[] {
  const jobs = new Map(produced.map((job) => [job.n, job]));
  const touched = new Set(audit.map(({ n }) => n));
  return left
    .filter(({ status, target, n }) => status === 'DEAD' && !isAtMostOnce(target) && !touched.has(n))
    .filter(({ n }) => {
      const job = jobs.get(n);
      return job !== undefined && !expectDead(job);
    })
    .map(({ n, target, last_error }) => ({ invariant: 'dead', text: `${n} of ${target} is DEAD: ${last_error}` }));
}

/** An at-most-once job must not become DEAD because its target was down or returned a retryable failure. */
function findDeadAfterDefiniteError({ left }: Evidence): Violation[] {
  return left
    .filter(({ status, target }) => status === 'DEAD' && isAtMostOnce(target))
    .filter(({ last_error = '' }) => DEFINITE_ERRORS.some((text) => last_error.includes(text)))
    .map(({ n, target, last_error }) => ({ invariant: 'dead', text: `${n} of ${target} is DEAD: ${last_error}` }));
}
