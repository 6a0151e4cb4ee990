/** What the overview has to say about each thing that was looked at. Pure; `policy/needs.ts` tells what of it needs a person. */
import { MAY_HAVE_ARRIVED } from '../../../jobs/policy/deaths.js';
import { couldRunSince, leftAlone, type Matter } from '../../../jobs/policy/needs.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import type { EachOnes } from '../jobs/dead_groups.service.js';
import type { PartitionState, PodState } from './engine_state.service.js';
import type { TargetInScene } from './target_states.service.js';
import type { Reasons } from '../jobs/wait_reasons.service.js';

const HOUR_MS = 3_600_000;

/** What is looked at of each schedule. */
export interface ScheduleFacts {
  readonly code: string;
  readonly enabled: boolean;
  readonly orphaned: boolean;
  readonly retry_count?: number;
  readonly next_run_at?: Date;
  readonly runs: readonly {
    readonly slot: Date;
    readonly result: string;
    readonly run_now?: true;
    readonly attempts?: number;
    readonly started_at?: Date;
    readonly error?: string;
  }[];
}

/** A target, and its jobs in numbers. */
export interface Glance extends TargetInScene {
  readonly waiting: BoundedCount;
  readonly running: BoundedCount;
  readonly dead: BoundedCount;
  readonly oldest_due_at?: Date;
}

export interface Facts {
  readonly now: Date;
  readonly targets: readonly Glance[];
  readonly dead: EachOnes;
  readonly reasons: ReadonlyMap<string, Reasons>;
  readonly partitions: readonly PartitionState[];
  readonly pods: readonly PodState[];
  readonly schedules: readonly ScheduleFacts[];
  readonly ownerless: readonly number[];
}

export function mattersOf(facts: Facts): Matter[] {
  const live = facts.pods.filter((pod) => pod.live);
  const schedules = facts.schedules.flatMap(scheduleMatters);
  return [
    ...(live.length === 0 ? [{ kind: 'no_pods' } as const] : unserved(facts, live)),
    ...deadJobs(facts.dead, schedules),
    ...schedules,
    ...facts.targets.flatMap((target) => targetMatters(target, live.length > 0)),
    ...facts.pods.filter((pod) => !pod.live && since(facts.now, pod.heartbeat_at) < HOUR_MS).map(lostPod),
    ...waits(facts.reasons),
  ];
}

const since = (now: Date, time: Date): number => now.getTime() - time.getTime();
const lostPod = ({ pod, heartbeat_at }: PodState): Matter => ({ kind: 'pod_lost', pod, since: heartbeat_at });

function unserved({ now, partitions, ownerless }: Facts, live: readonly PodState[]): Matter[] {
  const left = leftAlone(ownerless, { partitions, live, now });
  return left.length === 0 ? [] : [{ kind: 'unserved', partitions: left }];
}

/** Left out where a schedule's failed slot is told: its DEAD jobs are such slots. */
function deadJobs({ groups, cut }: EachOnes, schedules: readonly Matter[]): Matter[] {
  const targets = new Set(groups.map(({ target }) => target));
  for (const matter of schedules) if (matter.kind === 'schedule_failed') targets.delete(`schedule:${matter.code}`);
  return [...targets].map((target): Matter => {
    const own = groups.filter((group) => group.target === target).sort((a, b) => b.count.count - a.count.count);
    const [worst] = own;
    const more = cut.has(target);
    const doubtful = own.filter((group) => (MAY_HAVE_ARRIVED as readonly string[]).includes(group.class));
    return {
      kind: 'dead_jobs',
      target,
      since: new Date(Math.min(...own.map(({ first }) => first.getTime()))),
      count: sum(
        own.map(({ count }) => count),
        more,
      ),
      may_have_arrived: sum(
        doubtful.map(({ count }) => count),
        more && doubtful.length > 0,
      ),
      error: worst!.last_error ?? worst!.error,
      error_count: worst!.count,
    };
  });
}

export const sum = (counts: readonly BoundedCount[], more = false): BoundedCount => ({
  count: counts.reduce((all, { count }) => all + count, 0),
  at_least: more || counts.some(({ at_least }) => at_least),
});

function scheduleMatters({ code, enabled, orphaned, retry_count = 1, next_run_at, runs }: ScheduleFacts): Matter[] {
  if (!enabled) return [];
  if (orphaned) return [{ kind: 'schedule_orphaned', code }];
  // A run by hand that went well settles the slot before it; whoever started one that failed knows of it.
  const last = runs.filter(({ result, run_now }) => result === 'success' || (result === 'failure' && !run_now)).at(-1);
  const { slot, started_at, attempts = 0, error } = last ?? {};
  if (last?.result !== 'failure' || attempts < retry_count) return [];
  const more = { ...(error !== undefined && { error }), ...(next_run_at && { next_run_at }) };
  return [{ kind: 'schedule_failed', code, slot: slot!, since: started_at ?? slot!, runs: attempts, ...more }];
}

function targetMatters(target: Glance, served: boolean): Matter[] {
  const { name, known, state, paused_by, reason = '', actor, waiting } = target;
  const { oldest_due_at, resumed_at, next_probe_at } = target;
  if (state === 'paused') {
    const pause = { target: name, since: target.since!, reason, waiting };
    if (paused_by === 'admin') return [{ kind: 'target_paused', ...pause, ...(actor !== undefined && { actor }) }];
    const times = {
      ...(oldest_due_at && { oldest_due_at }),
      ...(resumed_at && { resumed_at }),
      ...(next_probe_at && { next_probe_at }),
    };
    return [{ kind: 'target_down', ...pause, ...times }];
  }
  if (waiting.count === 0 || !served) return [];
  if (!known) return [{ kind: 'unknown_target', target: name, waiting }];
  if (!oldest_due_at) return [];
  const since = couldRunSince(oldest_due_at, actor === undefined ? resumed_at : target.since);
  return [{ kind: 'backlog', target: name, since, oldest_due_at, waiting }];
}

function waits(reasons: ReadonlyMap<string, Reasons>): Matter[] {
  const retries = sum([...reasons.values()].map(({ retry }) => retry));
  const limited = [...reasons].filter(([, counts]) => counts.rate_limited.count > 0);
  return [
    ...(retries.count > 0 ? [{ kind: 'retries', waiting: retries } as const] : []),
    ...limited.map(([target, counts]) => ({ kind: 'rate_limited', target, waiting: counts.rate_limited }) as const),
  ];
}
