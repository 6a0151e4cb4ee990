// The cost limits ("budget") of each engine query. A query must use its expected index, must not sort in memory, and
// may examine at most twice as many documents as it requests. The check also fails if the engine sends a query that is
// not listed here, or never sends a listed query.
import type { Command, Plan } from '../bench/capture_query_plans.js';

/**
 * For each index, the queries that must use it. A query is written as its command name, its collection and the fields
 * in its filter. Lookups by `_id` need no entry.
 */
const SERVED_BY: Readonly<Record<string, readonly string[]>> = {
  due_fast: [
    'find jobs lane next_run_at partition status target',
    'aggregate jobs lane next_run_at partition status target',
    'aggregate jobs lane next_run_at partition priority status target', // finds the oldest due jobs in both lanes
  ],
  in_order: [
    'find jobs lane order_key partition status target',
    'find jobs key lane order_key partition status target',
    'aggregate jobs key lane order_key partition status target',
    'find jobs lane status target',
    'find jobs lane partition status target',
    'find jobs _id lane partition status target',
    'find jobs _id lane order_key partition status target version',
    'find jobs lane order_key partition status target version',
    'aggregate jobs lane status target',
    'aggregate jobs lane lease_until status target',
    'update jobs _id lane next_run_at order_key partition status target version',
    'update jobs attempts lane next_run_at order_key partition status target',
  ],
  due_long: [
    'find jobs lane next_run_at priority status target',
    'find jobs code lane next_run_at priority status target',
    'find jobs lane payload.run_now payload.slot status target',
    'find jobs _id lane next_run_at priority status target',
    'find jobs lane priority status target',
    'find jobs lane status target',
    'aggregate jobs lane next_run_at priority status target',
    'aggregate jobs lane next_run_at partition priority status target',
    'aggregate jobs lane status target',
    'aggregate jobs lane lease_until status target',
  ],
  in_turn: ['find jobs lane next_run_at priority status target turn_key'],
  waiting: ['update jobs lane status target waiting_key', 'find jobs status waiting_key'],
  leases: [
    'find jobs cancel_requested lease_until running_code status target',
    'find jobs lease_until status target',
    'aggregate jobs lane lease_until status target',
  ],
  running: ['find jobs running_code status'],
  dead_by_group: ['find jobs death.group status', 'aggregate jobs death.group status'],
  ended_by_key: ['find jobs closed_at key status'],
  ended_by_trace: ['find jobs closed_at status trace_id'],
  dedupe: [
    'find jobs dedupe_key generated_key',
    'find jobs dedupe_key generated_key target',
    'update jobs dedupe_key generated_key target',
  ],
  dead_heads: ['find jobs holds_key order_key partition target'],
  expiry: ['find jobs expire_at status', 'find job_history at expire_at step'],
  dead_by_target: [
    'find jobs closed_at status target',
    'find jobs status target',
    'aggregate jobs closed_at status target',
    'aggregate jobs _id closed_at status target',
    'aggregate jobs status target',
    'aggregate jobs lane status target', // counts waiting and dead jobs per target
  ],
  dead_by_time: [
    'find jobs status',
    'aggregate jobs status',
    'aggregate jobs closed_at status',
    'aggregate jobs _id closed_at status',
    'aggregate jobs closed_at death.class key start_before status',
    'aggregate jobs _id closed_at death.class key start_before status',
    'find jobs closed_at status',
  ],
  admin: [
    'aggregate jobs code status',
    'aggregate jobs code dedupe_key key status trace_id',
    'aggregate jobs dedupe_key key status trace_id',
    'aggregate jobs code dedupe_key status',
    'find jobs status',
    'aggregate jobs status',
    'aggregate jobs lane status target', // counts one target's jobs in every status
  ],
  _id_: [
    'find jobs',
    'aggregate jobs',
    'aggregate jobs key lane status',
    'find job_audit',
    'find job_audit _id',
    'aggregate job_audit jobs._id jobs.key jobs.target',
    'find job_history',
    'find job_history _id',
    'find job_counters',
    'find job_debounces',
    'find job_meta',
    'find job_rate_limits',
  ],
  partition: [
    'find job_partitions lease_token owner partition',
    'find job_partitions lease_until owner partition',
    'find job_partitions partition',
    'update job_partitions inflight lease_token lease_until owner partition rev target token',
    'update job_partitions lease_token owner partition',
    'update job_partitions lease_until owner partition',
    'update job_partitions owner partition',
    'update job_partitions partition',
  ],
  pod_id: ['findAndModify job_workers pod_id', 'update job_workers pod_id'],
  actor: ['find job_audit actor'],
  action: ['find job_audit action'],
  subject: ['find job_audit subject'],
  code: [
    'find schedules code',
    'find schedules code target',
    'find schedules code enabled next_run_at target',
    'delete schedules code target',
    'update schedules code',
    'update schedules code last_skipped_at',
  ],
  next_slots: [
    'find schedules code enabled next_run_at target',
    'find schedules enabled next_run_at target',
    'find schedules enabled target',
    'find schedules target',
  ],
  // These collections are small (one document per partition, pod or paused target), so scans and sorts are allowed.
  none: [
    'aggregate job_partitions',
    'aggregate jobs job_audit job_targets status', // reads the newest entry of three indexes, and all of job_targets
    'find job_partitions',
    'find job_partitions inflight.target',
    'find job_partitions lease_until owner',
    'find job_targets',
    'find job_workers',
    'find job_workers heartbeat_at',
    'find job_workers heartbeat_at lanes quiet',
    'delete job_workers heartbeat_at pod_id',
  ],
};

/**
 * This query skips jobs whose job type (`code`) is at its concurrency limit. MongoDB counts the skipped index keys as
 * examined, so for this query the check limits only the number of examined documents.
 */
const KEY_SKIPPING_QUERY = 'find jobs code lane next_run_at priority status target';
/** The two indexes that MongoDB may choose for a lookup by `_id`. Both are efficient. */
const BY_ID = ['_id_', 'admin'];

/** Returns one message per problem in the query plan, such as a wrong index or too many examined documents. */
export function findPlanProblems(command: Command, plan: Plan): string[] {
  const query = queryOf(command);
  const served = selectsById(command)
    ? BY_ID
    : Object.keys(SERVED_BY).filter((name) => SERVED_BY[name]!.includes(query));
  if (served.includes('none')) return [];
  const unexpected = served.length === 0 ? [] : plan.indexes.filter((index) => !served.includes(index));
  const maxExamined = 2 * countRequested(command);
  const keys = query === KEY_SKIPPING_QUERY ? 0 : plan.keys - 1; // a range scan reads one extra key to find its end
  return [
    ...(plan.indexes.length === 0 || plan.stages.includes('COLLSCAN') ? ['scans the collection'] : []),
    ...unexpected.map((index) => `reads index ${index}`),
    ...(lacksShardKey(command) ? ['writes without the shard key'] : []),
    ...(plan.sorts ? ['sorts in memory'] : []),
    ...(Math.max(plan.documents, keys) > maxExamined ? [`examines more than ${maxExamined}`] : []),
  ];
}

/** Returns true for a write to `jobs` whose filter does not name exactly one `target` (the shard key). */
function lacksShardKey(command: Command): boolean {
  const writesJobs = ['update', 'delete', 'findAndModify'].some((name) => command[name] === 'jobs');
  return writesJobs && subqueriesOf(command).some(({ filter }) => typeof filter['target'] !== 'string');
}

/** Finds queries that were sent but have no expected index in `SERVED_BY`, and listed queries that were never sent. */
export function findBudgetMismatches(commands: readonly Command[]): { query: string; problems: string[] }[] {
  const sent = new Set(commands.filter((command) => !selectsById(command)).map(queryOf));
  const listed = new Set(Object.values(SERVED_BY).flat());
  const unknown = [...sent].filter((query) => !listed.has(query));
  const unused = [...listed].filter((query) => !sent.has(query));
  return [
    ...unknown.map((query) => ({ query, problems: ['has no entry in query_cost_limits.ts'] })),
    ...unused.map((query) => ({ query, problems: ['is listed in query_cost_limits.ts but never sent'] })),
  ];
}

/** Describes a command by its name, collections and filter fields, for example `find jobs lane status target`. */
export function queryOf(command: Command): string {
  const [name, collection] = Object.entries(command)[0]! as [string, string];
  const filters = JSON.stringify(subqueriesOf(command).map(({ filter }) => filter));
  const fields = new Set([...filters.matchAll(/"(\w[\w.]*)":/g)].map(([, field]) => field!));
  const unions = [...JSON.stringify(command['pipeline'] ?? []).matchAll(/"coll":"(\w+)"/g)].map(([, other]) => other!);
  return [name, ...new Set([collection, ...unions]), ...[...fields].sort()].join(' ');
}

/** Returns how many documents a command requests: its limit, or else the length of its longest `$in` list. */
export function countRequested(command: Command): number {
  return subqueriesOf(command).reduce((sum, { filter, limit }) => {
    const named = Object.values(filter).map((value: { $in?: unknown[] } | null) => value?.$in?.length ?? 1);
    return sum + (limit ?? Math.max(1, ...named));
  }, 0);
}

/** Returns the filter and limit of a command, and of each of its `$unionWith` branches. */
function subqueriesOf({ filter, query, updates, deletes, pipeline, limit, skip = 0 }: Command): Subquery[] {
  const statement = (updates ?? deletes)?.[0] as Command | undefined;
  if (!pipeline) return [{ filter: filter ?? query ?? statement?.['q'] ?? {}, limit: limit && limit + skip }];
  const all = (name: string): Command[] => (pipeline as Command[]).flatMap((stage) => (stage[name] as Command) ?? []);
  const [firstLimit] = all('$limit') as unknown as number[];
  return [
    { filter: Object.assign({}, ...all('$match')), limit: firstLimit },
    ...all('$unionWith').flatMap(subqueriesOf),
  ];
}

interface Subquery {
  readonly filter: Command;
  readonly limit: number | undefined;
}

/** Whether the command selects by `_id`, using equality or `$in`. */
function selectsById(command: Command): boolean {
  return subqueriesOf(command).every(({ filter: { _id } }) => _id && !/^{"\$(?!in")/.test(JSON.stringify(_id)));
}
