/** Runs `npx sidelane`: parses the arguments, runs the command, prints its result and returns the exit code. */
import { createConnection, type Connection } from 'mongoose';
import { errorText, fieldOf, SidelaneError } from '../common/errors.js';
import { adopt } from './adopt/convert_legacy_database.js';
import { runApiCommand, isTopic } from './api/run_api_command.js';
import { parseCliArguments, USAGE, type CliArguments } from './arguments.js';
import { ANY_MEMBER } from './doctor/doctor.store.js';
import { collectFacts } from './doctor/read_database_state.js';
import { findingsOf } from './doctor/diagnose_problems.js';
import { migrate } from './migrate/migrate.js';
import { migrationReport } from './migrate/report.js';
import { adoptReport, doctorReport } from './doctor_and_adopt_reports.js';
import { shard, shardReport } from './shard/shard_jobs_collection.js';
import type { Terminal } from './terminal.types.js';

const CONNECT_TIMEOUT_MS = 10_000;
const COMMANDS = { doctor: runDoctor, migrate: runMigrate, shard: runShard, adopt: runAdopt } as const;

export async function runCli(argv: readonly string[], terminal: Terminal): Promise<0 | 1 | 2> {
  const [topic, ...rest] = argv;
  if (isTopic(topic)) return runApiCommand(topic, rest, terminal);
  const args = parseCliArguments(argv, terminal.env);
  if ('help' in args) {
    terminal.print(USAGE);
    return 0;
  }
  if ('error' in args) {
    terminal.printError(`${args.error}\n\n${USAGE}`);
    return 2;
  }
  let connection: Connection | undefined;
  try {
    connection = await connect(args);
    return await COMMANDS[args.command](connection, args, terminal);
  } catch (error) {
    if (args.json) {
      const code = error instanceof SidelaneError ? error.code : 'failed';
      terminal.print(asJson({ status: 'failed', code, message: errorText(error) }));
    } else terminal.printError(`${errorText(error)}\n`);
    return 2;
  } finally {
    await connection?.close();
  }
}

async function connect({ uri, db }: CliArguments): Promise<Connection> {
  const timeout = /serverSelectionTimeoutMS=/i.test(uri) ? {} : { serverSelectionTimeoutMS: CONNECT_TIMEOUT_MS };
  try {
    return await createConnection(uri, { ...timeout, ...ANY_MEMBER, ...(db && { dbName: db }) }).asPromise();
  } catch (error) {
    // Omit the error's cause, in which Mongoose includes the driver's full description of every server.
    throw new SidelaneError('no_connection', `cannot connect to MONGO_URI: ${errorText(fieldOf(error, 'message'))}`);
  }
}

async function runDoctor(connection: Connection, { prefix, json }: CliArguments, { print }: Terminal): Promise<0 | 1> {
  const facts = await collectFacts(connection, prefix);
  const findings = findingsOf(facts);
  const isHealthy = findings.every(({ level }) => level === 'note');
  const { database, at, server } = facts;
  const format = facts.engine?.migration.format;
  print(
    json
      ? asJson({ status: isHealthy ? 'ok' : 'problems', database, at, server, format, findings })
      : doctorReport(facts, findings),
  );
  return isHealthy ? 0 : 1;
}

async function runMigrate(
  connection: Connection,
  { prefix, json, dryRun }: CliArguments,
  { print }: Terminal,
): Promise<0> {
  const result = await migrate(connection, prefix, dryRun);
  print(json ? asJson({ status: 'ok', ...result }) : migrationReport(result));
  return 0;
}

async function runShard(connection: Connection, { prefix, json }: CliArguments, { print }: Terminal): Promise<0> {
  const result = await shard(connection, prefix);
  print(json ? asJson({ status: 'ok', ...result }) : shardReport(result));
  return 0;
}

async function runAdopt(
  connection: Connection,
  { prefix, json, write }: CliArguments,
  { print }: Terminal,
): Promise<0> {
  const adopted = await adopt(connection, { write, prefix });
  print(json ? asJson({ status: 'ok', written: write, adopted }) : adoptReport(adopted, connection.name, write));
  return 0;
}

const asJson = (value: object): string => `${JSON.stringify(value, null, 2)}\n`;
