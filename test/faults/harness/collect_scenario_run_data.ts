/** Collects the input of the invariant checks: event logs, collections, database samples and how each pod exited. */
import type { Evidence, PodExit, ProducedJob, SlotJob } from './check_all_invariants.js';
import { readEventLogs, type LogLine } from './event_log.js';
import type { PodEnd } from './pod_remote_control.js';
import type { Sampler } from './invalid_state_detector.js';
import type { Scenario } from './scenario.types.js';
import type { World } from './scenario_environment.js';

/** Must be called after all pods have exited. */
export async function collectEvidence(
  world: World,
  sampler: Sampler,
  { healthyPods }: Pick<Scenario, 'healthyPods'>,
): Promise<Evidence> {
  const { connection } = world;
  const lines = readEventLogs(world.folder);
  const jobs = await world.jobs.find({ target: { $not: /^schedule:/ } } as object).toArray();
  const left = jobs.map((doc) => ({ ...doc, id: doc._id.toHexString(), n: (doc.payload as { n: string }).n }));
  const audits = await connection.collection('job_audit').find().toArray();
  const onEndCalls = await connection.collection('on_end_calls').find().toArray();
  const names = new Map(lines.flatMap((line) => (line.what === 'start' ? [[line.id, line.n] as const] : [])));
  for (const { id, n } of [...left, ...world.touched]) names.set(id, n);
  const busy = { $or: [{ owner: { $ne: null } }, { 'inflight.0': { $exists: true } }] };
  return {
    ...collectPartialEvidence(world, sampler, { healthyPods }),
    lines,
    produced: (await connection.collection('produced').find().toArray()) as unknown as ProducedJob[],
    left,
    onEndCalls: onEndCalls.map((doc) => String(doc['job'])),
    audit: audits
      .filter((doc) => String(doc['action']).startsWith('job.'))
      .map((doc) => ({ action: String(doc['action']), id: String(doc['subject']) }))
      .map((action) => ({ ...action, n: names.get(action.id) ?? '' })),
    unreleased: await connection.collection('job_partitions').countDocuments(busy),
    slot_jobs: await findSlotJobs(world),
  };
}

/**
 * Collects only the test results that need no database access, such as the event logs. They help with debugging, but
 * are not enough for the invariant checks.
 */
export function collectPartialEvidence(
  world: World,
  sampler: Sampler,
  { healthyPods = false }: Pick<Scenario, 'healthyPods'>,
): Evidence {
  const lines = readEventLogs(world.folder);
  return {
    lines,
    produced: [],
    left: [],
    onEndCalls: [],
    audit: [],
    unreleased: 0,
    pods: world.pods.map((pod) => classifyExit(pod, lines)),
    expectDead: world.expectDead,
    healthyPods,
    removed: world.removed,
    leaseTokens: sampler.leaseTokens,
    schedules: sampler.schedules,
    slot_jobs: [],
  };
}

async function findSlotJobs(world: World): Promise<SlotJob[]> {
  const jobs = await world.jobs.find({ target: /^schedule:/ } as object).toArray();
  return jobs.map(({ _id, code, payload, status }) => ({
    id: _id.toHexString(),
    code,
    slot: (payload as { slot: string }).slot,
    status,
  }));
}

export interface EndedPod {
  readonly name: string;
  readonly end: PodEnd | undefined;
  readonly expectsKill: boolean;
  readonly stopping: boolean;
  readonly isUp: boolean;
  readonly crash?: object | undefined;
  readonly output: string;
}

/**
 * Decides whether a pod's exit was expected. SIGKILL is expected if the test killed the pod, configured it to crash, or
 * gave it a job that kills its pod. A clean exit is expected after SIGTERM, unless the pod was configured to crash.
 */
export function classifyExit(pod: EndedPod, lines: readonly LogLine[]): PodExit {
  const { end, name } = pod;
  if (!end) return { name, endedAt: Infinity };
  const poisoned = lines.some((line) => line.what === 'poisoned' && line.pod === name);
  const killed = (pod.expectsKill || poisoned) && end.signal === 'SIGKILL';
  // A pod that receives SIGTERM during startup may exit with any code.
  const stopped = pod.crash === undefined && pod.stopping && (end.code === 0 || !pod.isUp);
  const unexpectedExit = `code ${end.code}, signal ${end.signal}\n${pod.output.slice(-2_000)}`;
  return { name, endedAt: end.at, ...(!killed && !stopped && { unexpectedExit }) };
}
