// Fills the engine's collections with many documents. An inefficient query then examines more documents than the query
// plan check allows. The data includes jobs in every state, for both registered and unknown targets.
import type { Connection } from 'mongoose';

const DOCS_PER_KIND = 3_000;
/** The number of documents in each smaller collection, such as partitions, pods and targets. */
const SMALL_COLLECTION_SIZE = 1_000;
const PAST = new Date(0);
const LATER = new Date('2100-01-01');

export async function loadBacklog(connection: Connection): Promise<void> {
  const fast = { target: 'orders:ship', lane: 'fast', code: 'ship', next_run_at: PAST };
  const long = { target: 'reports:build', lane: 'long', code: 'build', next_run_at: PAST };
  const kinds = [
    { ...fast, status: 'PENDING' },
    { ...fast, status: 'PENDING', next_run_at: LATER },
    { ...fast, status: 'PENDING', target: 'orders:of_another_host' },
    { ...long, status: 'PENDING' },
    { ...long, status: 'PENDING', target: 'reports:alone', code: 'busy' },
    { ...long, status: 'PENDING', target: 'reports:per_tenant', turn_key: 'big' },
    { ...long, status: 'RUNNING', lease_until: LATER },
    { ...long, status: 'DEAD', closed_at: PAST },
    { ...fast, status: 'DEAD', closed_at: PAST },
    { ...fast, status: 'DONE', closed_at: PAST, expire_at: LATER },
  ];
  for (const [kind, fields] of kinds.entries()) {
    await insert('jobs', DOCS_PER_KIND, (i) => ({
      ...fields,
      partition: i % 4,
      order_key: `k${i % 200}`,
      key: `k${i % 200}`,
      version: i,
      priority: 2,
      attempts: 0,
      dedupe_key: `${kind} ${i}`,
      ...(fields.lane === 'long' && { waiting_key: `${kind} ${i}` }),
    }));
  }
  await insert('job_partitions', SMALL_COLLECTION_SIZE, (i) => ({
    partition: 100 + i,
    owner: `pod${i}`,
    lease_until: LATER,
    rev: 0,
  }));
  await insert('job_workers', SMALL_COLLECTION_SIZE, (i) => ({
    pod_id: `pod${i}`,
    heartbeat_at: LATER,
    lanes: ['fast'],
  }));
  await insert('job_targets', SMALL_COLLECTION_SIZE, (i) => ({ _id: `orders:${i}`, state: 'paused', by: 'engine' }));
  await insert('job_rate_limits', SMALL_COLLECTION_SIZE, (i) => ({
    _id: `orders:ship ${i}`,
    slots: [],
    expire_at: LATER,
  }));
  await insert('job_counters', SMALL_COLLECTION_SIZE, (i) => ({ _id: `key${i}`, seq: i }));
  await insert('job_debounces', SMALL_COLLECTION_SIZE, (i) => ({
    _id: `reports:build ${i}`,
    enqueues: i,
    expire_at: LATER,
  }));
  await insert('job_audit', SMALL_COLLECTION_SIZE, (i) => ({
    at: PAST,
    actor: 'ada',
    action: 'job.retry',
    subject: `${i}`,
  }));
  await insert('job_history', SMALL_COLLECTION_SIZE, (i) => ({
    _id: `orders:ship minute ${i}`,
    step: 'minute',
    expire_at: PAST,
  }));
  const schedule = { cron: '0 * * * *', timezone: 'UTC', enabled: true, next_run_at: LATER };
  await insert('schedules', SMALL_COLLECTION_SIZE, (i) => ({ ...schedule, code: `s${i}`, target: `schedule:s${i}` }));
  // Dynamic schedules: future ones for a registered target, and overdue ones for a target that no pod runs.
  for (const [target, next_run_at] of [
    ['reports:build', LATER],
    ['orders:of_another_host', PAST],
  ] as const)
    await insert('schedules', DOCS_PER_KIND, (i) => ({
      ...schedule,
      code: `${target}/${i}`,
      target,
      name: `${i}`,
      next_run_at,
    }));

  async function insert(collection: string, count: number, make: (i: number) => object): Promise<void> {
    await connection.collection(collection).insertMany(Array.from({ length: count }, (_, i) => make(i)));
  }
}
