/** What the facts mean, and what to do. For somebody who was woken up by them. Pure. */
import { couldRunSince, leftAlone, needsPerson } from '../../jobs/policy/needs.js';
import { SECTIONS, type Trouble } from '../../jobs/policy/runbook.js';
import type { PartitionDoc } from '../../jobs/store/jobs.schema.js';
import { shellToFree } from './doctor.store.js';
import { MOST_ROWS, type EngineFacts, type Facts, type RowFacts } from './facts.js';

export interface Finding {
  /** Stable, for programs. */
  readonly code: Trouble;
  /** `note`: good to know, and nothing is wrong. */
  readonly level: 'problem' | 'note';
  readonly title: string;
  readonly means: string;
  readonly todo: string;
  /** Where more is said. */
  readonly see: string;
}

const HOUR = 3_600_000;
/** A clock that is off by less bothers nobody. */
const MOST_AHEAD_MS = 5_000;
const SHOWN = 5;

const problem = (code: Trouble, title: string, means: string, todo: string): Finding => ({
  code,
  level: 'problem',
  title,
  means,
  todo,
  see: `docs/operations.md#${SECTIONS[code]}`,
});
const note = (...words: Parameters<typeof problem>): Finding => ({ ...problem(...words), level: 'note' });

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
        'This MongoDB is no replica set',
        'It has no transactions: nothing can be enqueued together with a business change, and no engine runs.',
        'Start mongod with --replSet rs0, and call rs.initiate() once. A single member is enough to develop.',
      ),
    ];
  }
  if (facts.no_majority) return [NO_MAJORITY, ...settings(facts)];
  return [
    ...strangers(facts),
    ...(engine
      ? [...engineFindings(engine, facts), ...(engine.rows ? rowFindings(engine.rows, engine, facts) : [])]
      : []),
    ...settings(facts),
  ];
}

function strangers({ strangers: found, engine, database }: Facts): Finding[] {
  const hosts = found.filter(({ of }) => of === 'host').map(({ collection }) => collection);
  const earlier = found.some(({ of }) => of === 'earlier_system');
  if (found.length === 0 && engine) return [];
  return [
    ...(hosts.length > 0
      ? [
          problem(
            'collection_taken',
            `Not the engine's alone: ${listed(hosts)}`,
            'There are documents of your application in collections of these names. An engine does not start on them.',
            "Give the engine names of its own: JobsModule.forRoot({ collection_prefix: 'sidelane_' }).",
          ),
        ]
      : []),
    ...(earlier
      ? [
          problem(
            'not_adopted',
            'This is the database of the jobs system before Sidelane',
            'The engine would lose the order of its jobs, or send some twice. It does not start here.',
            'Stop all pods of the old system, then run `npx sidelane adopt`. It shows first what it would change.',
          ),
        ]
      : []),
    ...(found.length === 0
      ? [
          problem(
            'no_engine',
            `No engine has run in the database ${database}`,
            'Either none has started yet, or this is not its database.',
            "Start your application on it, or name another database with --db, the engine's collection_prefix with --prefix.",
          ),
        ]
      : []),
  ];
}

function engineFindings(
  { migration, index_faults, pods, partitions, targets, rows }: EngineFacts,
  { at, prefix }: Facts,
): Finding[] {
  const findings: Finding[] = [];
  const pending = migration.pending.map(({ id }) => id);
  if (pending.length > 0) {
    findings.push(
      problem(
        'migrations_pending',
        `The database has format ${migration.format}, and migration steps are pending: ${listed(pending)}`,
        'An older release wrote this database, or a migration was interrupted.',
        'Stop all pods of older releases, then run `npx sidelane migrate`. With --dry-run it only lists the steps.',
      ),
    );
  }
  // A migration creates the missing indexes too.
  if (pending.length === 0 && index_faults.length > 0) {
    findings.push(
      problem(
        'indexes',
        `Indexes: ${listed(index_faults)}`,
        'The lanes ask for their indexes by name, and stand still without them. Jobs were not looked at.',
        'Restart one pod: it creates what is missing. If it refuses to start, drop the index that it names.',
      ),
    );
  }
  if (pods.length === 0) {
    findings.push(
      problem(
        'no_pods',
        'No pod runs the engine',
        'Jobs are kept, and wait.',
        'Start your application. If it is up: is JOBS_WORKERS=off set for all its pods? Do their logs tell of a BootError?',
      ),
    );
  }
  for (const { _id, state, by, actor, since, resumed_at, reason } of targets) {
    if (state === 'open') continue;
    const down = by === 'engine';
    const waiting = { count: rows?.awaited?.has(_id) === false ? 0 : 1, at_least: true };
    const oldest_due_at = rows?.oldest.get(_id);
    const times = { since, ...(oldest_due_at && { oldest_due_at }), ...(resumed_at && { resumed_at }) };
    const pause = { target: _id, reason, waiting, ...times };
    const forgotten = needsPerson({ kind: down ? 'target_down' : 'target_paused', ...pause }, at);
    findings.push(
      (forgotten ? problem : note)(
        down ? 'target_down' : 'target_paused',
        `${_id} ${down ? 'cannot be reached' : `was paused by ${actor ?? 'an admin'}`} since ${timeOf(since)}`,
        `${reason}. Its jobs wait and lose no attempt.`,
        down
          ? 'Look after that system. One job tries it every 30 s, and the rest follow by themselves.'
          : 'Resume it when its time has come: POST /targets/<name>/resume.',
      ),
    );
  }
  const stuck = partitions.filter((each) => isStuck(each, pods, at));
  if (stuck.length > 0) {
    findings.push(
      problem(
        'lease_in_future',
        `Partitions with a lease until ${timeOf(stuck[0]!.lease_until!)}, of pods that are gone: ${listed(numbers(stuck))}`,
        "The database's clock was ahead when it was written. Until then nobody runs the jobs of these partitions.",
        `Check the clocks of the database servers, then free them: ${shellToFree(prefix, numbers(stuck))}`,
      ),
    );
  }
  return findings;
}

const numbers = (partitions: readonly Pick<PartitionDoc, 'partition'>[]): string[] =>
  partitions.map(({ partition }) => String(partition));

function isStuck(
  { owner, lease_until }: Pick<PartitionDoc, 'owner' | 'lease_until'>,
  pods: EngineFacts['pods'],
  at: Date,
): boolean {
  const gone = owner !== null && !pods.some(({ pod_id }) => pod_id === owner);
  return gone && lease_until !== null && lease_until.getTime() > at.getTime() + HOUR;
}

function rowFindings(
  { unknown, orphaned, ownerless, oldest, unfindable, states }: RowFacts,
  { pods, partitions, targets }: EngineFacts,
  { prefix, at }: Facts,
): Finding[] {
  const findings: Finding[] = [];
  for (const [fault, { count, example }] of unfindable) {
    findings.push(
      problem(
        'unfindable_rows',
        `At least ${count} ${count === 1 ? 'job waits' : 'jobs wait'} for ever: ${fault}`,
        'Something other than this engine wrote them, so none of its queries finds them.',
        `Look at one: db.getCollection('${prefix}jobs').findOne({ _id: ObjectId('${example}') }). Those of a pod of the system before Sidelane ` +
          'are taken in by `npx sidelane adopt --write`.',
      ),
    );
  }
  // Without pods nobody knows any target: that was told.
  if (pods.length > 0 && unknown.length > 0) {
    findings.push(
      problem(
        'unknown_targets',
        `No pod knows the target of waiting jobs: ${listed(unknown)}`,
        'They wait, and nothing is lost. During a deployment this is normal for a minute.',
        'Deploy the code that declares it. If it was removed for good, cancel its jobs.',
      ),
    );
  }
  if (pods.length > 0 && orphaned.length > 0) {
    findings.push(
      problem(
        'orphaned_schedules',
        `Enabled, but declared by no pod: ${listed(orphaned.map((name) => name.replace(/^schedule:/, 'schedule ')))}`,
        'It gets no slots, and never runs.',
        'Deploy the code that declares it, or disable it: POST /schedules/<code>/disable.',
      ),
    );
  }
  if (pods.length > 0) {
    findings.push(...withoutOwner(ownerless, leftAlone(ownerless, { partitions, live: pods, now: at })));
    findings.push(...backlogs(oldest, targets, at));
  }
  const dead = states.get('DEAD') ?? 0;
  if (dead > 0) {
    findings.push(
      problem(
        'dead_jobs',
        `${counted(dead)} DEAD ${dead === 1 ? 'job waits' : 'jobs wait'} for a person`,
        'They failed too often, or may have arrived and must not arrive twice. They hold up others only where their target says so.',
        'Read why (GET /jobs/dead/groups, or `npx sidelane jobs dead`), then retry or skip them.',
      ),
    );
  }
  return findings;
}

function withoutOwner(ownerless: readonly number[], left: readonly number[]): Finding[] {
  const title = (some: readonly number[]): string =>
    `Due jobs in partitions without an owner: ${listed(some.map(String))}`;
  const taken = ownerless.filter((partition) => !left.includes(partition));
  return [
    ...(left.length > 0
      ? [
          problem(
            'no_owner',
            title(left),
            'Others take the partitions of a pod that is gone within 40 s. Nobody has taken these.',
            'Are all pods quiet (GET /pods)? Do their logs tell of failed heartbeats?',
          ),
        ]
      : []),
    ...(taken.length > 0
      ? [
          note(
            'no_owner',
            title(taken),
            'A pod has just died or left. Others take its partitions within 40 s.',
            'Nothing. Look again in a minute.',
          ),
        ]
      : []),
  ];
}

function backlogs(oldest: RowFacts['oldest'], targets: EngineFacts['targets'], at: Date): Finding[] {
  const rows = new Map(targets.map((row) => [row._id, row]));
  return [...oldest].flatMap(([target, oldest_due_at]) => {
    const { state = 'open', actor, since: changed, resumed_at } = rows.get(target) ?? {};
    if (state === 'paused') return [];
    const since = couldRunSince(oldest_due_at, actor === undefined ? resumed_at : changed);
    const waiting = { count: 1, at_least: true };
    if (!needsPerson({ kind: 'backlog', target, since, oldest_due_at, waiting }, at)) return [];
    return problem(
      'backlog',
      `Jobs of ${target} wait too long: the first should have run at ${timeOf(oldest_due_at)}`,
      'The target is not paused. Its runs became slow, more comes than goes, or one job holds up the others of its key.',
      'See what they wait for: GET /jobs/wait_reasons, or `npx sidelane jobs waiting`.',
    );
  });
}

function settings({ weak_commits, ahead_ms }: Facts): Finding[] {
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
  if (Math.abs(ahead_ms) > MOST_AHEAD_MS) {
    findings.push(
      note(
        'clock',
        `This machine's clock is ${Math.round(Math.abs(ahead_ms) / 1000)} s ${ahead_ms > 0 ? 'ahead of' : 'behind'} the database's`,
        "Pods follow the database's clock, so no job is early or late for it. Times in logs do not match.",
        'Check which of the two is wrong. The database servers need NTP.',
      ),
    );
  }
  return findings;
}

/** `10,000 or more` where the count stopped. */
export function counted(count: number): string {
  return `${count.toLocaleString('en-US')}${count >= MOST_ROWS ? ' or more' : ''}`;
}

export const timeOf = (date: Date): string => `${date.toISOString().slice(0, 19).replace('T', ' ')} UTC`;

function listed(items: readonly string[]): string {
  const more = items.length > SHOWN ? ` and ${items.length - SHOWN} more` : '';
  return items.slice(0, SHOWN).join(', ') + more;
}
