// Captures the commands that a piece of code sends to MongoDB and runs `explain` on them. This checks the real filter,
// sort, index hint and limit without duplicating the query.
import type { Connection, mongo } from 'mongoose';

export type Command = mongo.BSON.Document;

export interface Plan {
  /** The names of the indexes used (`_id_` for a lookup by id). Empty for a collection scan. */
  indexes: string[];
  stages: string[];
  /** Whether the plan has a blocking in-memory sort. */
  sorts: boolean;
  keys: number;
  documents: number;
  returned: number;
}

const EXPLAINABLE = new Set(['find', 'update', 'delete', 'findAndModify', 'aggregate', 'count', 'distinct']);
/** Fields that the driver adds to a command and that must be removed before `explain`. */
const DRIVER_FIELDS = /^(\$.*|lsid|txnNumber|startTransaction|autocommit|writeConcern|readConcern)$/;

export async function plansOf(connection: Connection, work: () => Promise<unknown>): Promise<Plan[]> {
  const commands: Command[] = [];
  const stop = recordCommands(connection, commands);
  await work().finally(stop);
  const plans: Plan[] = [];
  for (const command of commands) plans.push(await explain(connection, command));
  return plans;
}

/**
 * Appends each explainable command on this connection to `into`, until the returned function is called. Bulk writes are
 * split into single statements, because MongoDB explains only one at a time.
 */
export function recordCommands(connection: Connection, into: Command[]): () => void {
  const listen = ({ commandName, command }: mongo.CommandStartedEvent): void => {
    if (!EXPLAINABLE.has(commandName)) return;
    const bare = Object.fromEntries(Object.entries(command).filter(([name]) => !DRIVER_FIELDS.test(name)));
    const list = `${commandName}s`; // the field that holds the statements: `updates` or `deletes`
    const statements = bare[list] as Command[] | undefined;
    into.push(...(statements?.map((statement) => ({ ...bare, [list]: [statement] })) ?? [bare]));
  };
  const client = connection.getClient();
  client.on('commandStarted', listen);
  return () => client.off('commandStarted', listen);
}

export async function explain(connection: Connection, command: Command): Promise<Plan> {
  return parsePlan(await connection.db!.command({ explain: command, verbosity: 'executionStats' }));
}

export function parsePlan(reply: Command): Plan {
  const parts = partsOf(reply);
  const nodes = parts.flatMap(({ queryPlanner: { winningPlan } }) => flatten(winningPlan.queryPlan ?? winningPlan));
  const sum = (name: string): number =>
    parts.reduce((total, { executionStats }) => total + Number(executionStats[name]), 0);
  const stages = nodes.map(({ stage }) => String(stage));
  return {
    stages,
    indexes: [
      ...new Set(nodes.flatMap(({ stage, indexName }) => (stage === 'IDHACK' ? '_id_' : (indexName as string)) ?? [])),
    ],
    sorts: stages.includes('SORT'),
    keys: sum('totalKeysExamined'),
    documents: sum('totalDocsExamined'),
    returned: sum('nReturned'),
  };
}

interface Part {
  readonly queryPlanner: { readonly winningPlan: Command };
  readonly executionStats: Command;
}

/** Finds all plans in an explain result. An aggregation has one for its main pipeline and one per `$unionWith`. */
function partsOf(reply: unknown): Part[] {
  if (typeof reply !== 'object' || reply === null) return [];
  return 'queryPlanner' in reply ? [reply as Part] : Object.values(reply).flatMap(partsOf);
}

function flatten(node: Command | undefined): Command[] {
  if (!node) return [];
  const inputs = [node['inputStage'], ...((node['inputStages'] as Command[] | undefined) ?? [])] as Command[];
  return [node, ...inputs.flatMap(flatten)];
}
