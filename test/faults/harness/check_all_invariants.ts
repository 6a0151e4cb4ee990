/**
 * Checks the invariants that must hold after every scenario, using only the collected evidence. Each violation names
 * the invariant and the affected jobs.
 */
import { groupBy, runsOf, type Evidence, type Run, type Violation } from './scenario_run_data.js';
import { checkHealthyPods } from './healthy_pod_invariants.js';
import { checkOrdering } from './ordering_invariants.js';
import { checkOwnership } from './lease_invariants.js';
import { checkJobs } from './delivery_invariants.js';
import { checkSchedules } from './schedule_invariants.js';
import { engineOptions } from './pod_settings.js';

export {
  runsOf,
  type Evidence,
  type RemainingJob,
  type PodExit,
  type ProducedJob,
  type ScheduleHistory,
  type SlotJob,
  type Violation,
} from './scenario_run_data.js';

const GRACE_MS = engineOptions({ max_crashes: 1 }).shutdown_grace_ms!;

export function checkInvariants(evidence: Evidence): Violation[] {
  const runs = runsOf(evidence.lines);
  return [
    ...checkJobs(evidence, runs),
    ...checkOrdering(evidence, runs),
    ...checkOwnership(evidence, runs),
    ...checkSchedules(evidence, runs),
    ...checkHealthyPods(evidence, runs),
    ...findPodFailures(evidence),
    ...findUnreleasedPartitions(evidence),
    ...findInterruptedRuns(evidence, runs),
  ];
}

/** No pod may exit unexpectedly or have an unhandled error. */
function findPodFailures({ lines, pods }: Evidence): Violation[] {
  const unhandled = lines.flatMap((line): Violation[] =>
    line.what === 'trouble' ? [{ invariant: 'trouble', text: `${line.pod}: ${line.text}` }] : [],
  );
  const died = pods.flatMap(({ name, unexpectedExit }): Violation[] =>
    unexpectedExit ? [{ invariant: 'died', text: `${name}: ${unexpectedExit}` }] : [],
  );
  return [...unhandled, ...died];
}

/** A graceful shutdown must release all partitions of the pod. */
function findUnreleasedPartitions({ unreleased }: Evidence): Violation[] {
  if (unreleased === 0) return [];
  return [{ invariant: 'release', text: `${unreleased} partitions were not released by a graceful shutdown` }];
}

/** A graceful shutdown must let running handlers finish, unless they exceed the grace period. */
function findInterruptedRuns({ lines }: Evidence, runs: readonly Run[]): Violation[] {
  const byPod = groupBy(runs, ({ pod }) => pod);
  return lines.flatMap((line) => {
    if (line.what !== 'stopped') return [];
    const open = (byPod.get(line.pod) ?? []).filter(({ ended, at }) => !ended && line.at - at < GRACE_MS);
    return open.map(({ n, target }): Violation => {
      return { invariant: 'release', text: `${line.pod} shut down while ${n} of ${target} was still running` };
    });
  });
}
