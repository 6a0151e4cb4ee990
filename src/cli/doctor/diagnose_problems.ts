/** Turns the collected facts into findings for an on-call operator: what is wrong, its effect, and how to fix it. */
import { couldRunSince, findUnservedPartitions, needsAttention } from '../../jobs/policy/alert_rules.js';
import { SECTIONS, type RunbookTopic } from '../../jobs/policy/runbook_links.js';
import type { PartitionDoc } from '../../jobs/store/jobs.schema.js';
import { releasePartitionsCommand } from './doctor.store.js';
import { MAX_JOB_COUNT, type EngineFacts, type Facts, type JobFacts } from './read_database_state.js';

export interface Finding {
  /** A stable identifier that scripts can rely on. */
  readonly code: RunbookTopic;
  /** A `note` is informational and does not affect the exit code. */
  readonly level: 'problem' | 'note';
  readonly title: string;
  readonly means: string;
  readonly todo: string;
  /** Link to the section of the runbook. */
  readonly see: string;
}

const HOUR = 3_600_000;
/** A difference between this machine's clock and the database's clock is reported only above this limit. */
const MAX_CLOCK_SKEW_MS = 5_000;
const MAX_LISTED = 5;

const problem = (code: RunbookTopic, title: string, means: string, todo: string): Finding => ({
  code,
  level: 'problem',
  title,
  means,
  todo,
  see: `docs/operations.md#${SECTIONS[code]}`,
});
const note = (...args: Parameters<typeof problem>): Finding => ({ ...problem(...args), level: 'note' });

const NO_MAJORITY = problem(
  'no_majority',
  'No majority of MongoDB members acknowledges writes',
  'Members are down, cut off or lagging, or an election is in progress. Jobs wait until the majority is back. Pods and jobs were not checked.',
  'Run rs.status(), on a sharded cluster for each shard, and bring the missing members back. Do not restart the pods.',
);

export function findingsOf(facts: Facts): Finding[] {
  const { server, engine } = facts;
  if (!server.replica_set) {
    return [
      problem(
        'no_replica_set',
        'This MongoDB server is not a replica set',
        'Sidelane needs transactions, which a standalone server does not support.',
        'Start mongod with --replSet rs0, then run rs.initiate() once. One member is enough for development.',
      ),
    ];
  }
  if (facts.no_majority) return [NO_MAJORITY, ...settingsFindings(facts)];
  return [
    ...collectionFindings(facts),
    ...(engine
      ? [...engineFindings(engine, facts), ...(engine.jobs ? jobFindings(engine.jobs, engine, facts) : [])]
      : []),
    ...settingsFindings(facts),
  ];
}

function collectionFindings({ conflicts: found, engine, database }: Facts): Finding[] {
  const appCollections = found.filter(({ of }) => of === 'host').map(({ collection }) => collection);
  const isLegacy = found.some(({ of }) => of === 'earlier_system');
  if (found.length === 0 && engine) return [];
  return [
    ...(appCollections.length > 0
      ? [
          problem(
            'collection_taken',
            `Collection names conflict with your application: ${formatList(appCollections)}`,
            'These collections contain documents that Sidelane did not write, so it refuses to start.',
            "Give Sidelane's collections a prefix: JobsModule.forRoot({ collection_prefix: 'sidelane_' }).",
          ),
        ]
      : []),
    ...(isLegacy
      ? [
          problem(
            'not_adopted',
            'This database belongs to the legacy engine',
            'Sidelane refuses to start on it, because jobs could run out of order or twice.',
            'Stop all legacy pods. Run `npx sidelane adopt` to preview the conversion, then add --write to apply it.',
          ),
        ]
      : []),
    ...(found.length === 0
      ? [
          problem(
            'no_engine',
            `Sidelane has never run in the database ${database}`,
            'Either your application has not started yet, or it uses another database or collection prefix.',
            'Start your application, or pass its database with --db and its collection_prefix with --prefix.',
          ),
        ]
      : []),
  ];
}

function engineFindings(
  { migration, index_problems, pods, partitions, targets, jobs }: EngineFacts,
  { at, prefix }: Facts,
): Finding[] {
  const findings: Finding[] = [];
  const pending = migration.pending.map(({ id }) => id);
  if (pending.length > 0) {
    findings.push(
      problem(
        'migrations_pending',
        `The database has format ${migration.format}, and migration steps are pending: ${formatList(pending)}`,
        'An older release wrote this database, or a migration was interrupted.',
        'Stop all pods of older releases, then run `npx sidelane migrate`. With --dry-run it only lists the steps.',
      ),
    );
  }
  // Do not report index problems while a migration is pending, because the migration creates the missing indexes.
  if (pending.length === 0 && index_problems.length > 0) {
    findings.push(
      problem(
        'indexes',
        `Indexes: ${formatList(index_problems)}`,
        'Jobs cannot run without the indexes that the engine queries by name. Jobs were not checked.',
        'Restart one pod to create the missing indexes. If it fails to start, drop the index named in the error.',
      ),
    );
  }
  if (pods.length === 0) {
    findings.push(
      problem(
        'no_pods',
        'No pods are running',
        'Jobs wait until a pod starts. None are lost.',
        'Start your application. If it is already running, check that JOBS_WORKERS=off is not set on every pod, and search the logs for a BootError.',
      ),
    );
  }
  for (const { _id, state, by, actor, since, resumed_at, reason } of targets) {
    if (state === 'open') continue;
    const isDown = by === 'engine';
    const waiting = { count: jobs?.waiting_targets?.has(_id) === false ? 0 : 1, at_least: true };
    const oldest_due_at = jobs?.oldest.get(_id);
    const times = { since, ...(oldest_due_at && { oldest_due_at }), ...(resumed_at && { resumed_at }) };
    const pause = { target: _id, reason, waiting, ...times };
    const isProblem = needsAttention({ kind: isDown ? 'target_down' : 'target_paused', ...pause }, at);
    findings.push(
      (isProblem ? problem : note)(
        isDown ? 'target_down' : 'target_paused',
        `${_id} has been ${isDown ? 'unreachable' : `paused by ${actor ?? 'an admin'}`} since ${formatUtcTime(since)}`,
        `${reason}. Its jobs wait without using attempts.`,
        isDown
          ? 'Check the system that this target sends to. Sidelane probes it with one job every 30 s and resumes automatically.'
          : 'Resume the target when you are ready: POST /targets/<name>/resume.',
      ),
    );
  }
  const stuck = partitions.filter((each) => isStuck(each, pods, at));
  if (stuck.length > 0) {
    findings.push(
      problem(
        'lease_in_future',
        `Partitions are leased until ${formatUtcTime(stuck[0]!.lease_until!)} to pods that no longer run: ${formatList(partitionNumbers(stuck))}`,
        'The database clock was ahead when the leases were written. Jobs in these partitions do not run until the leases expire.',
        `Check the clocks of the database servers, then release the partitions: ${releasePartitionsCommand(prefix, partitionNumbers(stuck))}`,
      ),
    );
  }
  return findings;
}

const partitionNumbers = (partitions: readonly Pick<PartitionDoc, 'partition'>[]): string[] =>
  partitions.map(({ partition }) => String(partition));

function isStuck(
  { owner, lease_until }: Pick<PartitionDoc, 'owner' | 'lease_until'>,
  pods: EngineFacts['pods'],
  at: Date,
): boolean {
  const isOwnerGone = owner !== null && !pods.some(({ pod_id }) => pod_id === owner);
  return isOwnerGone && lease_until !== null && lease_until.getTime() > at.getTime() + HOUR;
}

function jobFindings(
  { unknown, orphaned, ownerless, oldest, malformed, states }: JobFacts,
  { pods, partitions, targets }: EngineFacts,
  { prefix, at }: Facts,
): Finding[] {
  const findings: Finding[] = [];
  for (const [defect, { count, example }] of malformed) {
    findings.push(
      problem(
        'unfindable_rows',
        `At least ${count} malformed ${count === 1 ? 'job' : 'jobs'} will never run: ${defect}`,
        "Another program wrote or changed these jobs, and Sidelane's queries do not match them.",
        `Inspect one: db.getCollection('${prefix}jobs').findOne({ _id: ObjectId('${example}') }). If a legacy pod ` +
          'enqueued them, convert them with `npx sidelane adopt --write`.',
      ),
    );
  }
  // If no pod is running, every target looks unknown. Skip this finding then, because `no_pods` already reports the
  // cause.
  if (pods.length > 0 && unknown.length > 0) {
    findings.push(
      problem(
        'unknown_targets',
        `Jobs are waiting for targets that no running pod declares: ${formatList(unknown)}`,
        'The jobs are not lost. This is normal for about a minute during a deployment.',
        'Deploy the code that declares these targets. If a target was removed permanently, cancel its jobs.',
      ),
    );
  }
  if (pods.length > 0 && orphaned.length > 0) {
    findings.push(
      problem(
        'orphaned_schedules',
        `Enabled schedules have no pod to run them: ${formatList(orphaned.map((name) => name.replace(/^schedule:/, 'schedule ')))}`,
        'No running pod declares these schedules or their targets, so no jobs are enqueued for them.',
        'Deploy the code that declares them, or disable each schedule: POST /schedules/<code>/disable.',
      ),
    );
  }
  if (pods.length > 0) {
    findings.push(
      ...ownerlessFindings(ownerless, findUnservedPartitions(ownerless, { partitions, live: pods, now: at })),
    );
    findings.push(...backlogFindings(oldest, targets, at));
  }
  const dead = states.get('DEAD') ?? 0;
  if (dead > 0) {
    findings.push(
      problem(
        'dead_jobs',
        `${formatJobCount(dead)} DEAD ${dead === 1 ? 'job needs' : 'jobs need'} attention`,
        "These jobs failed permanently, or may have been delivered and must not be sent twice. They block later jobs only if their target sets after_dead: 'block'.",
        'See the causes with `npx sidelane jobs dead` or GET /jobs/dead/groups. Then retry the jobs, or skip them (which deletes them).',
      ),
    );
  }
  return findings;
}

function ownerlessFindings(ownerless: readonly number[], overdue: readonly number[]): Finding[] {
  const title = (partitions: readonly number[]): string =>
    `Due jobs in partitions without an owner: ${formatList(partitions.map(String))}`;
  const awaitingTakeover = ownerless.filter((partition) => !overdue.includes(partition));
  return [
    ...(overdue.length > 0
      ? [
          problem(
            'no_owner',
            title(overdue),
            'Other pods normally take over the partitions of a stopped pod within 40 s, but no pod has taken these.',
            'Check whether all pods are drained (`quiet` in GET /pods), and search their logs for failed heartbeats.',
          ),
        ]
      : []),
    ...(awaitingTakeover.length > 0
      ? [
          note(
            'no_owner',
            title(awaitingTakeover),
            'A pod has just crashed or stopped. Other pods take over its partitions within 40 s.',
            'No action is needed. Run doctor again in a minute.',
          ),
        ]
      : []),
  ];
}

function backlogFindings(oldest: JobFacts['oldest'], targets: EngineFacts['targets'], at: Date): Finding[] {
  const targetsByName = new Map(targets.map((doc) => [doc._id, doc]));
  return [...oldest].flatMap(([target, oldest_due_at]) => {
    const { state = 'open', actor, since: changed, resumed_at } = targetsByName.get(target) ?? {};
    if (state === 'paused') return [];
    const since = couldRunSince(oldest_due_at, actor === undefined ? resumed_at : changed);
    const waiting = { count: 1, at_least: true };
    if (!needsAttention({ kind: 'backlog', target, since, oldest_due_at, waiting }, at)) return [];
    return problem(
      'backlog',
      `${target} has a backlog: its oldest job was due at ${formatUtcTime(oldest_due_at)}`,
      'The target is not paused. Its handler is slow, jobs arrive faster than they finish, or one job blocks the later jobs of its key.',
      'See why the jobs are waiting with `npx sidelane jobs waiting` or GET /jobs/wait_reasons.',
    );
  });
}

function settingsFindings({ weak_commits, ahead_ms }: Facts): Finding[] {
  const findings: Finding[] = [];
  if (weak_commits) {
    findings.push(
      problem(
        'weak_commits',
        `Commits do not wait for a majority: ${weak_commits}`,
        'A failover can undo what connection.transaction() has committed, jobs included.',
        'Add w=majority to the connection string, or use inTransaction().',
      ),
    );
  }
  if (Math.abs(ahead_ms) > MAX_CLOCK_SKEW_MS) {
    findings.push(
      note(
        'clock',
        `This machine's clock is ${Math.round(Math.abs(ahead_ms) / 1000)} s ${ahead_ms > 0 ? 'ahead of' : 'behind'} the database's`,
        'Pods use the database clock, so job timing is not affected. Log timestamps will not match the stored times.',
        'Check which clock is wrong, and make sure that the database servers use NTP.',
      ),
    );
  }
  return findings;
}

/** Formats a job count. Appends "or more" if counting stopped at `MAX_JOB_COUNT`. */
export function formatJobCount(count: number): string {
  return `${count.toLocaleString('en-US')}${count >= MAX_JOB_COUNT ? ' or more' : ''}`;
}

export const formatUtcTime = (date: Date): string => `${date.toISOString().slice(0, 19).replace('T', ' ')} UTC`;

function formatList(items: readonly string[]): string {
  const more = items.length > MAX_LISTED ? ` and ${items.length - MAX_LISTED} more` : '';
  return items.slice(0, MAX_LISTED).join(', ') + more;
}
