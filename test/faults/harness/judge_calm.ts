/** Rules for calm rounds, in which no process and no connection to the database is harmed. Pure. */
import { groupBy, retriesOf, type Evidence, type Run, type Violation } from './evidence.js';
import { repeatsOf } from './judge_rows.js';
import { isAtMostOnce } from './pod_settings.js';

export function calmRules(evidence: Evidence, runs: readonly Run[]): Violation[] {
  if (!evidence.calm) return [];
  const late = lateCompletions(evidence, runs);
  const judged = { ...evidence, left: evidence.left.filter(({ n }) => !late.has(n)) };
  const others = runs.filter(({ n }) => !late.has(n));
  return [...repeated(evidence, others), ...reclaimed(evidence), ...failedBusiness(evidence), ...calmDeaths(judged)];
}

/** The shortest time that a pod gives its handlers. */
const TIMEOUT_MS = 1_000;

/** Rows that end in a transaction of several commands: where the database took too long for these, a run is over its time. */
function lateCompletions({ produced }: Evidence, runs: readonly Run[]): Set<string> {
  const completing = new Set(produced.flatMap(({ n, behaviour }) => (behaviour === 'complete' ? n : [])));
  const late = ({ at, ended }: Run): boolean => !ended || ended.at - at >= TIMEOUT_MS;
  return new Set(runs.flatMap((run) => (completing.has(run.n) && late(run) ? run.n : [])));
}

/** At least once: no row runs again after a success, or twice at the same time. (At most once: see `doubled`.) */
function repeated(evidence: Evidence, runs: readonly Run[]): Violation[] {
  const retries = retriesOf(evidence);
  const often = runs.filter(({ target }) => !isAtMostOnce(target) && !target.startsWith('kafka:'));
  return [...groupBy(often, ({ n }) => n)].flatMap(([n, ofRow]) =>
    repeatsOf(ofRow)
      .slice(retries(n))
      .map(({ run, before }): Violation => {
        const text = `${n} of ${run.target} ran on ${before.pod}, again on ${run.pod}, though nothing happened`;
        return { invariant: 'calm', text };
      }),
  );
}

/** No claim runs out. */
function reclaimed({ lines }: Evidence): Violation[] {
  return lines.flatMap((line): Violation[] =>
    line.what === 'reclaimed' ? [{ invariant: 'calm', text: `${line.pod} reclaimed ${line.rows} rows` }] : [],
  );
}

/** No business transaction fails. */
function failedBusiness({ lines }: Evidence): Violation[] {
  return lines.flatMap((line): Violation[] =>
    line.what === 'business' && line.error ? [{ invariant: 'calm', text: `${line.pod}: ${line.error}` }] : [],
  );
}

/** No row is DEAD unless its target rejects it, in both delivery modes. */
function calmDeaths({ left, produced, expectDead }: Evidence): Violation[] {
  const rows = new Map(produced.map((row) => [row.n, row]));
  return left
    .filter(({ status, n }) => status === 'DEAD' && rows.has(n) && !expectDead(rows.get(n)!))
    .map(({ n, target, last_error }) => ({ invariant: 'calm', text: `${n} of ${target} is DEAD: ${last_error}` }));
}
