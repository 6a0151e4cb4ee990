/**
 * Checks that a scenario ran every kind of job: each lane in each delivery mode. Otherwise an invariant could pass only
 * because nothing exercised it. The jobs of cron schedules do not count, because they run in every scenario.
 */
import type { Violation } from './scenario_run_data.js';
import type { LogLine } from './event_log.js';
import { isAtMostOnce, isLossy } from './pod_settings.js';

export const FAST_KINDS = ['fast, at most once', 'fast, at least once'] as const;
export const KINDS = [...FAST_KINDS, 'long, at most once', 'long, at least once'] as const;
export type Kind = (typeof KINDS)[number];

/** Returns the target's lane and delivery mode, or undefined for lossy, Kafka and schedule targets. */
export function kindOf(target: string): Kind | undefined {
  const lane = (['fast', 'long'] as const).find((each) => target.startsWith(`${each}:`));
  if (!lane || isLossy(target)) return undefined;
  return `${lane}, ${isAtMostOnce(target) ? 'at most once' : 'at least once'}`;
}

/** Returns the expected combinations of lane and delivery mode that none of these targets covers. */
export function kindsWithout(targets: readonly string[], expected: readonly Kind[] = KINDS): Kind[] {
  const found = new Set(targets.map(kindOf));
  return expected.filter((kind) => !found.has(kind));
}

/** Returns a violation for each expected combination of lane and delivery mode in which no job started. */
export function missingKinds(lines: readonly LogLine[], expected?: readonly Kind[]): Violation[] {
  const started = lines.flatMap((line) => (line.what === 'start' ? line.target : []));
  return kindsWithout(started, expected).map((kind) => {
    return { invariant: 'scenario', text: `no job of this kind ran: ${kind}` };
  });
}
