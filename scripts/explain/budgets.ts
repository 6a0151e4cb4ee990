// What a query of the engine may cost, however many rows there are: an index serves it in the order it asks for, and it
// examines at most twice the rows it asks for. A query without a line here is a fault, and so is a line without a query.
import type { Command, Plan } from '../bench/query_plans.js';

/** By index: command, collection, fields filtered by. What names its rows by `_id` needs no line. */
const SERVED_BY: Readonly<Record<string, readonly string[]>> = {
  due_fast: [
    'find jobs lane next_run_at partition status target',
    'aggregate jobs lane next_run_at partition status target',
    'aggregate jobs lane next_run_at partition priority status target', // the oldest due rows of both lanes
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
    'aggregate jobs lane status target', // counts of waiting and of DEAD rows, target by target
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
    'aggregate jobs lane status target', // and of all statuses of one target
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
  // Collections that hold a row per partition, pod, paused target or schedule: these may be read whole, and sorted.
  none: [
    'aggregate job_partitions',
    'aggregate jobs job_audit job_targets status', // the tops of three indexes, and the targets that were ever paused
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

/** Steps over the due rows of busy codes, inside the index; MongoDB counts these keys. */
const STEPS_OVER = 'find jobs code lane next_run_at priority status target';
/** Both lead straight to rows that are named by `_id`; the server takes the one or the other. */
const BY_ID = ['_id_', 'admin'];

/** What is wrong with the plan of a command; empty: nothing. */
export function faultsOf(command: Command, plan: Plan): string[] {
  const query = queryOf(command);
  const served = namesIds(command) ? BY_ID : Object.keys(SERVED_BY).filter((name) => SERVED_BY[name]!.includes(query));
  if (served.includes('none')) return [];
  const strange = served.length === 0 ? [] : plan.indexes.filter((index) => !served.includes(index));
  const most = 2 * askedFor(command);
  const keys = query === STEPS_OVER ? 0 : plan.keys - 1; // the one that ends a range belongs to nobody
  return [
    ...(plan.indexes.length === 0 || plan.stages.includes('COLLSCAN') ? ['scans the collection'] : []),
    ...strange.map((index) => `reads index ${index}`),
    ...(lacksShardKey(command) ? ['writes without the shard key'] : []),
    ...(plan.sorts ? ['sorts in memory'] : []),
    ...(Math.max(plan.documents, keys) > most ? [`examines more than ${most}`] : []),
  ];
}

/** Every write to `jobs` must name exactly one target (src/jobs/store/by_target.store.ts). */
function lacksShardKey(command: Command): boolean {
  const writesJobs = ['update', 'delete', 'findAndModify'].some((name) => command[name] === 'jobs');
  return writesJobs && questionsOf(command).some(({ filter }) => typeof filter['target'] !== 'string');
}

/** Where this table and what was sent do not agree. */
export function strayLines(commands: readonly Command[]): { query: string; faults: string[] }[] {
  const sent = new Set(commands.filter((command) => !namesIds(command)).map(queryOf));
  const lines = new Set(Object.values(SERVED_BY).flat());
  const unknown = [...sent].filter((query) => !lines.has(query));
  const unused = [...lines].filter((query) => !sent.has(query));
  return [
    ...unknown.map((query) => ({ query, faults: ['has no budget in budgets.ts'] })),
    ...unused.map((query) => ({ query, faults: ['is in budgets.ts, and nobody sends it'] })),
  ];
}

/** As it stands in the table. */
export function queryOf(command: Command): string {
  const [name, collection] = Object.entries(command)[0]! as [string, string];
  const filters = JSON.stringify(questionsOf(command).map(({ filter }) => filter));
  const fields = new Set([...filters.matchAll(/"(\w[\w.]*)":/g)].map(([, field]) => field!));
  const unions = [...JSON.stringify(command['pipeline'] ?? []).matchAll(/"coll":"(\w+)"/g)].map(([, other]) => other!);
  return [name, ...new Set([collection, ...unions]), ...[...fields].sort()].join(' ');
}

/** Rows that it asks for: those of its limit, or as many as it names. */
export function askedFor(command: Command): number {
  return questionsOf(command).reduce((sum, { filter, limit }) => {
    const named = Object.values(filter).map((value: { $in?: unknown[] } | null) => value?.$in?.length ?? 1);
    return sum + (limit ?? Math.max(1, ...named));
  }, 0);
}

/** What a command asks; of a union, each of its branches. */
function questionsOf({ filter, query, updates, deletes, pipeline, limit, skip = 0 }: Command): Question[] {
  const statement = (updates ?? deletes)?.[0] as Command | undefined;
  if (!pipeline) return [{ filter: filter ?? query ?? statement?.['q'] ?? {}, limit: limit && limit + skip }];
  const all = (name: string): Command[] => (pipeline as Command[]).flatMap((stage) => (stage[name] as Command) ?? []);
  const [most] = all('$limit') as unknown as number[];
  return [{ filter: Object.assign({}, ...all('$match')), limit: most }, ...all('$unionWith').flatMap(questionsOf)];
}

interface Question {
  readonly filter: Command;
  readonly limit: number | undefined;
}

/** One by one, or as a list: `$in`, but no other operator. */
function namesIds(command: Command): boolean {
  return questionsOf(command).every(({ filter: { _id } }) => _id && !/^{"\$(?!in")/.test(JSON.stringify(_id)));
}
